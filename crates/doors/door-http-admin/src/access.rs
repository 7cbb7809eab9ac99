//! The routes for users, tokens and ACL rules.

use std::time::Duration;

use axum::http::HeaderValue;
use broker::{
    AccessError, AccessImport, ChangeMode, Client, Resource, TokenDescription, UserChanges,
    UserDescription,
};
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, NoQuery, PathParam, Query};
use door_http::reply::{self, Reply};
use http_api::{
    Acl, AclsAnswer, ChangeUserRequest, CreateTokenRequest, CreateUserRequest, DeletedAnswer,
    EffectName, ImportAnswer, ImportRequest, SecretText, TokenAnswer, UserAnswer, UsersAnswer,
    WARNING_HEADER, WhoamiAnswer,
};
use login::{AclEntry, Effect};
use model::ErrorCode;
use serde::Deserialize;

pub(crate) async fn whoami(door: Door, _: NoQuery) -> Reply {
    let client = door.client();
    let subject = client.caller().principal.subject();
    let in_names = subject
        .user()
        .map(|it| login::user_in_names(it).into_owned());
    reply::ok(&WhoamiAnswer {
        user: subject.user().map(str::to_owned),
        user_in_names: in_names.filter(|it| Some(it.as_str()) != subject.user()),
        roles: subject.roles().map(str::to_owned).collect(),
        admin: client.has_all_rights()?,
        login: client.login_mode().as_str().to_owned(),
        cluster: client.cluster().map(|id| id.to_string()),
        time: client.now().as_millis(),
        servers: client.addresses().into_values().collect(),
        allowed: Some(allowed(client, Resource::Cluster)),
        can_create_topics: client.can_create_topics()?,
    })
}

/// Returns the names of the operations that the client may perform on a resource.
pub(crate) fn allowed(client: &Client, resource: Resource<'_>) -> Vec<String> {
    let operations = client.allowed(resource).into_iter();
    operations
        .map(login::operation_name)
        .map(str::to_owned)
        .collect()
}

pub(crate) async fn users(door: Door, _: NoQuery) -> Reply {
    let _memory = door.client().reserve_list(broker::ListKind::Users).await;
    let users = door.client().users().into_iter().map(user_answer).collect();
    reply::ok(&UsersAnswer { users })
}

pub(crate) async fn add_user(
    door: Door,
    _: NoQuery,
    body: Result<Json<CreateUserRequest>, HttpError>,
) -> Reply {
    let fields = "the string 'name', and optionally the string 'password' and the flag 'admin'";
    let Json(request, _memory) = body.map_err(|refusal| unquoted(refusal, fields))?;
    let settings = changes(request.password, Some(request.admin));
    let user = door.client().add_user(&request.name, settings).await?;
    reply::created(&user_answer(user))
}

pub(crate) async fn change_user(
    door: Door,
    PathParam(name): PathParam,
    _: NoQuery,
    body: Result<Json<ChangeUserRequest>, HttpError>,
) -> Reply {
    let fields = "the string 'password', the flag 'admin', or both";
    let Json(request, _memory) = body.map_err(|refusal| unquoted(refusal, fields))?;
    let changes = changes(request.password, request.admin);
    reply::ok(&user_answer(
        door.client().change_user(&name, changes).await?,
    ))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DeleteUserQuery {
    /// Allows deleting the last user, which turns authentication off.
    #[serde(default)]
    last: bool,
}

pub(crate) async fn delete_user(
    door: Door,
    PathParam(name): PathParam,
    Query(query): Query<DeleteUserQuery>,
) -> Reply {
    door.client().delete_user(&name, query.last).await?;
    reply::ok(&DeletedAnswer { deleted: name })
}

pub(crate) async fn add_token(
    door: Door,
    PathParam(user): PathParam,
    _: NoQuery,
    Json(request, _memory): Json<CreateTokenRequest>,
) -> Reply {
    let lifetime = request.expires_in_ms.map(Duration::from_millis);
    let (token, text) = door
        .client()
        .add_token(&user, &request.name, lifetime)
        .await?;
    let answer = TokenAnswer {
        token: Some(SecretText(text.exposed().to_owned())),
        ..token_answer(token)
    };
    reply::created(&answer)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TokenQuery {
    /// The token name.
    name: String,
}

pub(crate) async fn revoke_token(
    door: Door,
    PathParam(user): PathParam,
    Query(TokenQuery { name }): Query<TokenQuery>,
) -> Reply {
    door.client().revoke_token(&user, &name).await?;
    reply::ok(&DeletedAnswer { deleted: name })
}

pub(crate) async fn rules(door: Door, _: NoQuery) -> Reply {
    let _memory = door.client().reserve_list(broker::ListKind::Rules).await;
    let acls = door
        .client()
        .rules()
        .into_iter()
        .map(|it| acl(&it))
        .collect();
    reply::ok(&AclsAnswer { acls })
}

pub(crate) async fn add_rule(door: Door, _: NoQuery, Json(request, _memory): Json<Acl>) -> Reply {
    let rule = rule(request)?;
    let warnings = door.client().add_rule(&rule).await?;
    let mut response = reply::ok(&acl(&rule))?;
    for warning in warnings {
        let value = HeaderValue::from_static(warning);
        response.headers_mut().append(WARNING_HEADER, value);
    }
    Ok(response)
}

pub(crate) async fn remove_rule(door: Door, Query(query): Query<Acl>) -> Reply {
    let rule = rule(query)?;
    door.client().remove_rule(&rule).await?;
    reply::ok(&acl(&rule))
}

pub(crate) async fn import(
    door: Door,
    _: NoQuery,
    body: Result<Json<ImportRequest>, HttpError>,
) -> Reply {
    let fields = "up to 1000 'users' with 'name' and optionally 'password_hash', up to 1000 'acls', and optionally the flag 'dry_run'";
    let Json(request, _memory) = body.map_err(|refusal| unquoted(refusal, fields))?;

    let mut import = AccessImport {
        users: Vec::new(),
        rules: request
            .acls
            .into_iter()
            .map(rule)
            .collect::<Result<_, _>>()?,
        mode: if request.dry_run {
            ChangeMode::Validate
        } else {
            ChangeMode::Apply
        },
    };
    for user in request.users {
        let keys = user
            .password_hash
            .map(|it| login::mosquitto::parse_hash(&it.0))
            .transpose()
            .map_err(AccessError::from)?;
        import.users.push((user.name, keys));
    }

    let outcome = door.client().import_access(&import).await?;
    reply::ok(&ImportAnswer {
        users_added: outcome.users_added,
        passwords_changed: outcome.passwords_changed,
        passwords_kept: outcome.passwords_kept,
        acls_added: outcome.rules_added,
        users_free: outcome.users_free,
        mqtt_acls_free: outcome.mqtt_rules_free,
    })
}

/// Replaces a JSON type error by a fixed message, because the parser would quote the value, which may be a password.
fn unquoted(refusal: HttpError, fields: &str) -> HttpError {
    if refusal.code() == ErrorCode::InvalidRequest {
        refusal.with_message(|_| format!("write an object with {fields}"))
    } else {
        refusal
    }
}

fn changes(password: Option<SecretText>, is_admin: Option<bool>) -> UserChanges {
    let password = password.map(|SecretText(text)| text.into());
    UserChanges { password, is_admin }
}

fn user_answer(user: UserDescription) -> UserAnswer {
    UserAnswer {
        name: user.name,
        admin: user.is_admin,
        has_password: user.has_password,
        tokens: user.tokens.into_iter().map(token_answer).collect(),
    }
}

fn token_answer(token: TokenDescription) -> TokenAnswer {
    TokenAnswer {
        name: token.name,
        created: token.created.as_millis(),
        expires: token.expires.map(|time| time.as_millis()),
        token: None,
    }
}

fn rule(acl: Acl) -> Result<AclEntry, AccessError> {
    Ok(AclEntry {
        principal: acl.principal,
        operation: login::parse_operation(&acl.operation)?,
        resource: login::parse_pattern(&acl.resource, acl.name)?,
        effect: match acl.effect {
            EffectName::Allow => Effect::Allow,
            EffectName::Deny => Effect::Deny,
        },
    })
}

fn acl(rule: &AclEntry) -> Acl {
    let (resource, name) = login::pattern_parts(&rule.resource);
    Acl {
        principal: rule.principal.clone(),
        effect: match rule.effect {
            Effect::Allow => EffectName::Allow,
            Effect::Deny => EffectName::Deny,
        },
        operation: login::operation_name(rule.operation).to_owned(),
        resource: resource.to_owned(),
        name: name.map(str::to_owned),
    }
}
