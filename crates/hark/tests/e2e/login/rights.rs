//! Commands need only the rights that the manual lists, and describe the effect of rules accurately.

use test_support::required_rights;

use super::secured::{PASSWORD, Secured};

/// Lines of `ACTION | COMMAND`, where the action is the start of a row in the manual's table. They run in order.
const COMMANDS: &str = "
create a topic | topic create t --partitions 1
publish | pub t m
read a topic | sub t --from earliest --count 1
read a topic | last t
read a topic | browse t
read a topic | topic scheduled t
publish | load t --count 1 --receivers 0
describe a topic | topic progress t
read or commit in a group | sub t --group g --from earliest --count 1
describe a topic | topic describe t
describe a topic | topic config t
describe a topic | topic list
describe a topic | subscribers
describe a group | group describe g
describe a group | group list
reset a group | group reset g t
delete a group | group delete g
create or configure a queue | group create g --queue
create or configure a queue | group config g --max-attempts 3
read or commit in a group | sub t --queue g --until end
describe a group | group config g
create or configure a queue | group redrive g
create or configure a queue | group discard g
delete a group | group delete g
set `retention_ms` | topic config t --retention 1h --cleanup delete
set `retention_ms` | topic config t --min-isr 1
set `partitions` | topic config t --rf 1
set `partitions` | topic config t --partitions 2 --min-isr 1
change the mode | topic mode t gossip
subscribe | subscribe t
subscribe | unsubscribe t
delete a topic | topic delete t --yes
see the status | status
see the status | node list
see the status | node add
drain | node drain 0
drain | node activate 0
manage other users | user add eve --no-password
manage other users | token add ci --for eve
manage other users | token revoke ci --for eve
manage other users | acl allow eve read t
manage other users | acl remove eve read t
manage other users | user promote eve
manage other users | user demote eve
manage other users | user delete eve
";

#[tokio::test]
async fn each_command_works_with_only_the_rights_in_the_manual() {
    let it = Secured::start(&[]).await;
    let manual = required_rights();
    for (number, line) in COMMANDS.trim().lines().enumerate() {
        let (action, command) = line.split_once(" | ").unwrap();
        let row = manual.iter().find(|row| row.action.starts_with(action));
        let user = format!("user{number}");
        it.admin(&format!("user add {user} --password-file -"))
            .input(PASSWORD)
            .ok();
        for (operation, kind) in &row.unwrap().rights {
            let resource = match kind.as_str() {
                "topic" => "t",
                "group" => "--group g",
                _ => "--cluster",
            };
            it.admin(&format!("acl allow {user} {operation} {resource}"))
                .ok();
        }
        let (code, _, warned) = it.hark(command).login(&user, PASSWORD).output();
        assert!(
            code == 0 && !warned.contains("lacks"),
            "{command}: {warned}"
        );
    }
}

#[tokio::test]
async fn commands_warn_of_surprising_effects_of_rules_and_the_first_user() {
    let it = Secured::start(&[]).await;
    let warnings = |words| {
        let (code, _, warned) = it.admin(words).output();
        assert_eq!(code, 0, "{warned}");
        warned
    };
    let warned = warnings("acl allow anonymous all * --group * --cluster");
    assert_eq!(warned.matches("once the cluster has a user").count(), 1);
    let warned = warnings("user add ann --admin --no-password");
    assert!(warned.contains("keep the rights") && !warned.contains("have to log in"));
    assert!(warnings("acl deny ann read t").contains("administrator"));
    assert_eq!(warnings("acl allow * read t"), "");
}

#[tokio::test]
async fn a_certificate_login_cannot_create_credentials_that_outlive_it() {
    let it = Secured::start(&[]).await;
    it.admin("user add alice --admin --no-password").ok();
    let as_alice = |words: &str| {
        let files =
            "--client-cert pki/client-alice/client.crt --client-key pki/client-alice/client.key";
        it.hark(&format!("{words} {files}")).input(PASSWORD)
    };
    as_alice("user password alice --password-file -").fails(77, "cannot set the password");
    for lifetime in ["never", "36500d"] {
        as_alice(&format!("token add long --expires {lifetime}")).fails(77, "outlive");
    }
    as_alice("token add short --expires 1h").ok();
    as_alice("user add bob --password-file -").ok();
}
