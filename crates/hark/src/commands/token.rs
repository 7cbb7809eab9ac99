//! `hark token`: manages login tokens.

use clap::{Args, Subcommand};
use hark_client::Request;
use http_api::{CreateTokenRequest, DeletedAnswer, TokenAnswer};
use serde_json::json;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Table, note};
use terminal::time::{millis, rfc3339};
use terminal::units::Span;

use super::user::{call, user_name, users, whoami};

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Print a new token, which has the rights of its user. It is shown only once.
    #[command(alias = "create")]
    Add(AddArgs),
    /// List the tokens of all users that you may see.
    List(OwnerArgs),
    /// Revoke a token immediately, and close the streams that use it.
    #[command(alias = "delete")]
    Revoke(TokenArgs),
}

#[derive(Debug, Args)]
pub(crate) struct OwnerArgs {
    /// The token's owner; for add and revoke, the default is the logged-in user.
    #[arg(long = "for", env = "HARK_TOKEN_FOR", value_name = "USER", value_parser = user_name)]
    owner: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    /// The token's name, such as the program that uses it.
    name: String,
    #[command(flatten)]
    of: OwnerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    token: TokenArgs,
    /// Lifetime of the token, or `never` for no expiry.
    #[arg(long, env = "HARK_TOKEN_EXPIRES", value_name = "DURATION", default_value = "90d", value_parser = lifetime)]
    expires: Lifetime,
}

/// A token's lifetime in milliseconds. `None` never expires.
#[derive(Debug, Clone, Copy)]
struct Lifetime(Option<u64>);

pub(crate) async fn run(command: TokenCommand, mut context: Context) -> Outcome {
    match command {
        TokenCommand::Add(args) => add(args, &mut context).await,
        TokenCommand::List(of) => list(of.owner.as_deref(), &mut context).await,
        TokenCommand::Revoke(TokenArgs { name, of }) => {
            let user = of.or_current_user(&context).await?;
            let request =
                Request::delete(&["admin", "users", &user, "tokens"]).query("name", &name);
            let answer: DeletedAnswer = call(&context, &request).await?;
            let line = format!("revoked token {name} of {user}");
            context.out.show_line(&answer, &line)
        }
    }?;
    context.out.flush()
}

async fn add(AddArgs { token, expires }: AddArgs, context: &mut Context) -> Outcome {
    let user = token.of.or_current_user(context).await?;
    let request = Request::post(&["admin", "users", &user, "tokens"]).secret();
    let request = request.json(&CreateTokenRequest {
        name: token.name,
        expires_in_ms: expires.0,
    });
    let answer: TokenAnswer = call(context, &request).await?;
    if context.out.format == Format::Json {
        return context.out.json(&answer);
    }
    note(&format!(
        "hark: this token is shown only once; it expires: {}",
        expiry(&answer)
    ));
    context
        .out
        .foreign(answer.token.as_ref().map_or("", |token| &token.0))
}

async fn list(owner: Option<&str>, context: &mut Context) -> Outcome {
    let now = whoami(context).await?.time;
    let mut users = users(context).await?.users;
    users.retain(|user| owner.is_none_or(|name| user.name == name));
    if let Some(name) = owner.filter(|_| users.is_empty()) {
        let why =
            format!("there is no user '{name}' that you may see; list them with `hark user list`");
        return Err(Failure::not_found(why));
    }
    let tokens = users
        .iter()
        .flat_map(|user| user.tokens.iter().map(move |it| (&user.name, it)));
    let mut table = Table::new(&["USER", "TOKEN", "CREATED", "EXPIRES"]);
    let mut all = Vec::new();
    for (user, token) in tokens {
        let is_over = token.expires.is_some_and(|end| end <= now);
        let expires = expiry(token) + if is_over { " (expired)" } else { "" };
        table.row([user, &token.name, &rfc3339(token.created), &expires]);
        all.push(json!({"user": user, "name": token.name, "created": token.created, "expires": token.expires}));
    }
    context.out.show(&json!({"tokens": all}), || table)
}

impl OwnerArgs {
    async fn or_current_user(self, context: &Context) -> Outcome<String> {
        let no_login =
            || Failure::usage("no user is logged in; name the token's owner with --for USER");
        match self.owner {
            Some(name) => Ok(name),
            None => whoami(context).await?.user.ok_or_else(no_login),
        }
    }
}

fn expiry(token: &TokenAnswer) -> String {
    token.expires.map_or_else(|| "never".to_owned(), rfc3339)
}

fn lifetime(text: &str) -> Result<Lifetime, String> {
    if text.eq_ignore_ascii_case("never") {
        return Ok(Lifetime(None));
    }
    let Span(time) = text.parse().map_err(|why| format!("{why}; or 'never'"))?;
    match millis(time) {
        0 => Err(
            "the lifetime must be greater than zero; write 'never' for a token that does not expire"
                .to_owned(),
        ),
        millis => Ok(Lifetime(Some(millis))),
    }
}
