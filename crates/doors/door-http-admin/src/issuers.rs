//! The routes for the issuers of JSON Web Tokens.

use std::sync::Arc;

use broker::{AccessError, IssuerDescription, IssuerKey, IssuerSettings, KeySource};
use door_http::door::Door;
use door_http::input::{Json, NoQuery, PathParam};
use door_http::reply::{self, Reply};
use http_api::{DeletedAnswer, IssuerAnswer, IssuerKeyAnswer, IssuersAnswer, SetIssuerRequest};
use login::ValidationError;

pub(crate) async fn list(door: Door, _: NoQuery) -> Reply {
    let issuers = door.client().issuers()?.into_iter().map(answer).collect();
    reply::ok(&IssuersAnswer { issuers })
}

pub(crate) async fn set(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<SetIssuerRequest>,
) -> Reply {
    let key_source = match (request.keys_url, &request.keys) {
        (None, None) => KeySource::Discovery,
        (None, Some(_)) => KeySource::Fixed,
        (Some(url), None) => KeySource::Url(url),
        (Some(_), Some(_)) => {
            let why = ValidationError("give either 'keys' or 'keys_url'".to_owned());
            return Err(AccessError::from(why).into());
        }
    };
    let settings = IssuerSettings {
        identifier: request.iss,
        audiences: request.audiences,
        user_claim: request.user_claim.unwrap_or_else(|| "sub".to_owned()),
        roles_claim: request.roles_claim.unwrap_or_else(|| "roles".to_owned()),
        key_source,
    };
    let keys = request.keys.as_deref();
    let set = door.client().set_issuer(&request.name, settings, keys);
    reply::ok(&answer(set.await?))
}

pub(crate) async fn delete(door: Door, PathParam(name): PathParam, _: NoQuery) -> Reply {
    door.client().delete_issuer(&name).await?;
    reply::ok(&DeletedAnswer { deleted: name })
}

fn answer(description: IssuerDescription) -> IssuerAnswer {
    let issuer = Arc::unwrap_or_clone(description.issuer);
    let key = |key: &Arc<IssuerKey>| IssuerKeyAnswer {
        id: key.id.clone(),
        kind: jwt::key_type(key).to_owned(),
    };
    IssuerAnswer {
        name: issuer.name,
        keys_from: match issuer.settings.key_source {
            KeySource::Fixed => None,
            KeySource::Discovery => Some(jwt::discovery_url(&issuer.settings.identifier)),
            KeySource::Url(url) => Some(url),
        },
        iss: issuer.settings.identifier,
        audiences: issuer.settings.audiences,
        user_claim: issuer.settings.user_claim,
        roles_claim: issuer.settings.roles_claim,
        keys: issuer.keys.iter().map(key).collect(),
        fetch_error: description.fetch_error,
    }
}
