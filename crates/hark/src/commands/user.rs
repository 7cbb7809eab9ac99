//! `hark user`: manages users and passwords.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use hark_client::{CallError, Request};
use http_api::{
    Acl, AclsAnswer, ChangeUserRequest, ClusterAnswer, CreateUserRequest, DeletedAnswer,
    EffectName, UserAnswer, UsersAnswer, WhoamiAnswer,
};
use login::ANONYMOUS;
use serde::de::DeserializeOwned;
use terminal::advice;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Table, note};
use terminal::text::yes_or_no;
use user_input::access::new_password;

const NO_ADMINISTRATOR: &str = "hark: no user is an administrator; manage users and rules with --token-file and admin.token from a node's data directory";

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Add a user. Once a user exists, clients without a login have only the rights of `anonymous`.
    #[command(alias = "create")]
    Add(AddArgs),
    /// List the users. Without the right to change users, you see only yourself.
    List,
    /// Set a user's password, and end the logins that used the old one.
    Password(PasswordArgs),
    /// Make a user an administrator, who may do everything.
    Promote(NameArgs),
    /// Turn an administrator into an ordinary user, to whom access rules apply.
    Demote(NameArgs),
    /// Delete a user with its tokens, rules, transactions, group members, leases and MQTT sessions.
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
pub(crate) struct NameArgs {
    /// The user.
    #[arg(value_parser = user_name)]
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct PasswordArgs {
    #[command(flatten)]
    whom: NameArgs,
    /// File with the new password; `-` is standard input [default: ask at the terminal].
    #[arg(long, env = "HARK_NEW_PASSWORD_FILE", value_name = "FILE")]
    password_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    new: PasswordArgs,
    /// Grant all rights; other users may do only what `hark acl` allows.
    #[arg(long)]
    admin: bool,
    /// Set no password; the user logs in with tokens or certificates only.
    #[arg(long, env = "HARK_NO_PASSWORD", conflicts_with = "password_file")]
    no_password: bool,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    whom: NameArgs,
    /// Allow deleting the last user, after which every client may do everything.
    #[arg(long)]
    last: bool,
}

pub(crate) async fn run(command: UserCommand, mut context: Context) -> Outcome {
    match command {
        UserCommand::Add(args) => add(args, &mut context).await,
        UserCommand::List => list(&mut context).await,
        UserCommand::Password(args) => set_password(&args, &mut context).await,
        UserCommand::Promote(whom) => set_admin(&whom.name, true, &mut context).await,
        UserCommand::Demote(whom) => {
            let is_last = is_last_administrator(&whom.name, &context).await?;
            let demoted = set_admin(&whom.name, false, &mut context).await;
            demoted.inspect(|()| note_if(is_last))
        }
        UserCommand::Delete(args) => {
            let is_last = !args.last && is_last_administrator(&args.whom.name, &context).await?;
            let request = Request::delete(&["admin", "users", &args.whom.name]);
            let request = request.query_opt("last", args.last.then_some(true));
            let answer: DeletedAnswer = call(&context, &request).await?;
            note_if(is_last);
            let line = format!("deleted user {}", answer.deleted);
            context.out.show_line(&answer, &line)
        }
    }?;
    context.out.flush()
}

async fn add(args: AddArgs, context: &mut Context) -> Outcome {
    // Contact the node before prompting, so that the user does not type a password in vain.
    let before = whoami(context).await?;
    // Fetch these now: once the first user exists, the requests need a login.
    let notes = if before.login == "off" {
        first_user_notes(context).await?
    } else {
        Vec::new()
    };

    let file = args.new.password_file.as_deref();
    let user = CreateUserRequest {
        password: (!args.no_password)
            .then(|| new_password(file))
            .transpose()?,
        name: args.new.whom.name,
        admin: args.admin,
    };
    let request = Request::post(&["admin", "users"]);
    let request = with_body(request, &user, user.password.is_some());
    let answer: UserAnswer = call(context, &request).await?;

    let kind = if answer.admin {
        "administrator"
    } else {
        "user"
    };
    let line = format!("added {kind} {}", answer.name);
    context.out.show_line(&answer, &line)?;

    notes.iter().for_each(|text| note(text));
    note_if(before.login == "off" && !answer.admin);
    if !answer.admin {
        let rule = advice::arguments(&[&answer.name, "read", "TOPIC"], "");
        note(&format!(
            "hark: the user may do only what rules allow, as after `hark acl allow {rule}`"
        ));
    }
    Ok(())
}

/// Returns notes on how adding the first user affects clients without a login.
async fn first_user_notes(context: &Context) -> Outcome<Vec<String>> {
    let rules: AclsAnswer = call(context, &Request::get(&["admin", "acls"])).await?;
    let is_open = |rule: &Acl| rule.principal == ANONYMOUS && rule.effect == EffectName::Allow;
    let effect = if rules.acls.iter().any(is_open) {
        "hark: this is the first user. Clients without a login keep the rights that `hark acl list anonymous` shows, until you remove those rules"
    } else {
        "hark: this is the first user, so clients have to log in from now on: set HARK_USER and HARK_PASSWORD"
    };
    let cluster: ClusterAnswer = call(context, &Request::get(&["admin", "nodes"])).await?;
    let down = cluster
        .nodes
        .iter()
        .filter(|node| matches!(&*node.liveness, "down" | "away"));
    let down = down.map(|node| {
        format!(
            "hark: node {} is down: if it runs without reaching the cluster, it requires no login until it is back",
            cluster.node_label(node.id)
        )
    });
    Ok(std::iter::once(effect.to_owned()).chain(down).collect())
}

async fn list(context: &mut Context) -> Outcome {
    let answer = users(context).await?;
    context.out.show(&answer, || {
        let mut table = Table::new(&["USER", "ADMIN", "PASSWORD", "TOKENS"]);
        for user in &answer.users {
            let tokens = user.tokens.len().to_string();
            let [admin, password] = [user.admin, user.has_password].map(yes_or_no);
            table.row([&user.name, admin, password, &tokens]);
        }
        table
    })
}

async fn set_password(args: &PasswordArgs, context: &mut Context) -> Outcome {
    let changes = ChangeUserRequest {
        password: Some(new_password(args.password_file.as_deref())?),
        admin: None,
    };
    change(&args.whom.name, &changes, "has a new password", context).await
}

async fn set_admin(name: &str, is_admin: bool, context: &mut Context) -> Outcome {
    let changes = ChangeUserRequest {
        password: None,
        admin: Some(is_admin),
    };
    let now = if is_admin {
        "is an administrator"
    } else {
        "is not an administrator"
    };
    change(name, &changes, now, context).await
}

async fn change(
    name: &str,
    changes: &ChangeUserRequest,
    now: &str,
    context: &mut Context,
) -> Outcome {
    let request = Request::patch(&["admin", "users", name]);
    let request = with_body(request, changes, changes.password.is_some());
    let answer: UserAnswer = call(context, &request).await?;
    context.out.show_line(&answer, &format!("{name} {now}"))
}

async fn is_last_administrator(name: &str, context: &Context) -> Outcome<bool> {
    let users = users(context).await?.users;
    let administrators = users.iter().filter(|user| user.admin);
    Ok(administrators.map(|user| &user.name).eq([name]))
}

fn note_if(has_no_administrator: bool) {
    if has_no_administrator {
        note(NO_ADMINISTRATOR);
    }
}

fn with_body(request: Request, body: &impl serde::Serialize, has_password: bool) -> Request {
    if has_password {
        request.json(body).secret()
    } else {
        request.json(body)
    }
}

pub(super) async fn users(context: &Context) -> Outcome<UsersAnswer> {
    call(context, &Request::get(&["admin", "users"])).await
}

pub(super) async fn whoami(context: &Context) -> Outcome<WhoamiAnswer> {
    call(context, &Request::get(&["whoami"])).await
}

pub(super) async fn call<T: DeserializeOwned>(context: &Context, request: &Request) -> Outcome<T> {
    with_users(context.client.call(request).await)
}

/// Replaces a `not_found` error with advice to upgrade, because it means that the node's release lacks the routes for
/// users.
pub(super) fn with_users<T>(answer: Result<T, CallError>) -> Outcome<T> {
    match answer {
        Err(error) if error.code() == Some(model::ErrorCode::NotFound) => Err(Failure::failed(
            "the node runs a release without users; upgrade all nodes first",
        )),
        answer => Ok(answer?),
    }
}

pub(super) fn user_name(text: &str) -> Result<String, login::ValidationError> {
    login::check_user_name(text).map(|()| text.to_owned())
}
