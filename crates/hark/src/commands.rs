//! Dispatches subcommands to their implementations.

pub(crate) mod acl;
pub(crate) mod completions;
pub(crate) mod group;
pub(crate) mod init;
pub(crate) mod issuer;
pub(crate) mod mosquitto;
pub(crate) mod mqtt;
pub(crate) mod node;
pub(crate) mod quota;
pub(crate) mod ready;
pub(crate) mod status;
pub(crate) mod subscription;
pub(crate) mod token;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;

use measure::{analyze, bench, load, simulate, verify};
use pubsub::{browse, key, last, publish, subscribe};
use serve::{ServeOptions, discovery, export, storage_keys};
use terminal::context::block_on;
use terminal::exit::Outcome;
use user_input::settings::{Settings, with_client};

use crate::cli::Command;

pub(crate) fn run(command: Command, settings: Settings, serve: ServeOptions) -> Outcome {
    match command {
        Command::Serve(options) => serve::serve(options.over(serve), settings.format),
        Command::Init(args) => init::run(args, &settings),
        Command::Discovery(args) => discovery::run(&args, settings.format),
        Command::Topic(command) => with_client(&settings, |context| topic::run(command, context)),
        Command::Pub(args) => publish::run(args, settings.context()?),
        Command::Sub(args) => subscribe::run(args, settings.context()?),
        Command::Last(args) => with_client(&settings, |context| last::run(args, context)),
        Command::Browse(args) => with_client(&settings, |context| browse::run(args, context)),
        Command::Key(command) => key::run(&command, settings.format),
        Command::Subscribe(args) => {
            with_client(&settings, |context| subscription::subscribe(args, context))
        }
        Command::Unsubscribe(args) => with_client(&settings, |context| {
            subscription::unsubscribe(args, context)
        }),
        Command::Subscribers => with_client(&settings, subscription::list),
        Command::Group(command) => with_client(&settings, |context| group::run(command, context)),
        Command::Transaction(command) => {
            with_client(&settings, |context| transaction::run(command, context))
        }
        Command::Mqtt(command) => with_client(&settings, |context| mqtt::run(command, context)),
        Command::Node(command) => node::run(command, &settings, serve.data),
        Command::User(command) => with_client(&settings, |context| user::run(command, context)),
        Command::Token(command) => with_client(&settings, |context| token::run(command, context)),
        Command::Issuer(command) => with_client(&settings, |context| issuer::run(command, context)),
        Command::Acl(command) => with_client(&settings, |context| acl::run(command, context)),
        Command::Quota(command) => with_client(&settings, |context| quota::run(command, context)),
        Command::Backup(mut args) => {
            let keys = storage_keys(
                args.encryption_key_file
                    .take()
                    .or(serve.encryption_key_file),
            )?;
            with_client(&settings, |context| backup::save::run(args, keys, context))
        }
        Command::Restore(mut args) => {
            let keys = storage_keys(
                args.encryption_key_file
                    .take()
                    .or(serve.encryption_key_file),
            )?;
            block_on(Box::pin(backup::restore::run(args, keys, &settings)))
        }
        Command::Export(args) => export::run(args, &settings, serve),
        Command::Status => with_client(&settings, status::run),
        Command::Ready(args) => ready::run(&args, &settings, serve.http.as_ref()),
        Command::Local(command) => local::run(command, &settings),
        Command::Fleet(args) => fleet::run(&args, &settings, &|request| {
            node::invite::fleet::issue(request, &settings)
        }),
        Command::Load(args) => load::run(*args, &settings),
        Command::Analyze(args) => analyze::run(&args, settings.format),
        Command::Verify(args) => verify::run(*args, settings),
        Command::Bench(args) => bench::run(args, &settings),
        Command::Simulate(args) => simulate::run(&args, &settings),
        Command::Completions(args) => completions::run(&args),
    }
}
