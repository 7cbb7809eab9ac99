//! The prompts of `hark pub`, `hark sub` and the confirmations, typed at a pseudo-terminal.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::support::{Process, hark, node, unreachable_url, until};

const ARROW_DOWN: &str = "\x1b[B";

/// A command whose standard streams are a terminal.
struct Terminal {
    process: Process,
    keyboard: File,
    screen: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    fn start(mut command: Command) -> Self {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        fcntl_setfd(&master, FdFlags::CLOEXEC).unwrap();
        grantpt(&master).and_then(|()| unlockpt(&master)).unwrap();
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let path = ptsname(&master, Vec::new()).unwrap();
        let slave = rustix::fs::open(path.as_c_str(), flags, Mode::empty()).unwrap();
        let size = Winsize {
            ws_row: 24,
            ws_col: 200,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&slave, size).unwrap();
        let stream = || slave.try_clone().unwrap();
        command
            .env("TERM", "xterm")
            .stdin(stream())
            .stdout(stream())
            .stderr(stream());
        let keyboard = File::from(master);
        let screen = Arc::<Mutex<Vec<u8>>>::default();
        let mut output = keyboard.try_clone().unwrap();
        let shown = Arc::clone(&screen);
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                shown.lock().unwrap().extend(&buffer[..length]);
            }
        });
        Self {
            process: Process(command.spawn().unwrap()),
            keyboard,
            screen,
        }
    }

    fn shows(&self, text: &str) {
        until(&format!("the terminal shows {text}"), || {
            String::from_utf8_lossy(&self.screen.lock().unwrap()).contains(text)
        });
    }

    fn answer(&mut self, question: &str, keys: &str) -> &mut Self {
        self.shows(question);
        self.keyboard.write_all(keys.as_bytes()).unwrap();
        self
    }

    #[track_caller]
    fn exits(&mut self, code: i32) {
        until("the command exits", || {
            self.process.0.try_wait().unwrap().is_some()
        });
        assert_eq!(self.process.0.wait().unwrap().code(), Some(code));
    }
}

#[test]
fn the_topic_is_the_typed_name_unless_a_suggestion_is_chosen() {
    let (_directory, node) = node();
    for topic in ["esports", "sports.eu"] {
        node.ok(&format!("topic create {topic}"));
    }
    let cases = [
        ("news\r", "news"),
        ("port\r", "port"),
        ("Sports.EU\r", "Sports.EU"),
        ("news.uk\n", "news.uk"),
        ("sports.e\t\r", "Sports.EU"),
        (&format!("espo{ARROW_DOWN}\r"), "esports"),
        ("a/\r\x7fb\r", "ab"),
    ];
    for (number, (keys, topic)) in cases.into_iter().enumerate() {
        let start = node.json("status")["time"].as_i64().unwrap();
        let from = format!("@{start}");
        let mut subscriber = Terminal::start(node.hark(&format!("sub --from {from}")));
        subscriber.answer("Topic:", keys);
        let message = format!("message {number}");
        let mut publisher = Terminal::start(node.hark("pub"));
        publisher.answer("Topic:", keys);
        publisher
            .answer("Message:", &format!("{message}\r"))
            .exits(0);
        assert_eq!(
            node.ok(&format!("last {topic}")).trim_end(),
            message,
            "{keys:?}"
        );
        subscriber.shows(&message);
    }
}

#[test]
fn existing_topics_are_suggested_and_a_pattern_is_accepted() {
    let (_directory, node) = node();
    node.ok("pub sports.eu goal");
    let mut subscriber = Terminal::start(node.hark("sub --from earliest"));
    subscriber.answer("sports.eu", "sports.*\r").shows("goal");
}

#[test]
fn a_subscriber_says_that_it_waits_and_how_to_see_older_messages() {
    let (_directory, node) = node();
    node.ok("pub news old");
    Terminal::start(node.hark("sub news")).shows("add --from earliest");
}

#[test]
fn the_prompt_needs_no_running_node_and_can_be_cancelled() {
    for command in ["pub", "sub"] {
        let mut terminal = Terminal::start(hark(&[command, "--server", &unreachable_url()]));
        terminal.answer("Topic:", "\x03").exits(130);
    }
}

#[test]
fn a_deletion_is_confirmed_only_by_the_whole_name() {
    let (_directory, node) = node();
    node.ok("topic create sports.eu");
    for (keys, code) in [("sports\r", 5), ("sports.eu\r", 0)] {
        let mut terminal = Terminal::start(node.hark("topic delete sports.eu"));
        terminal.answer("confirm:", keys).exits(code);
    }
}

#[test]
fn a_reader_is_told_why_nothing_arrives() {
    let (_directory, node) = node();
    node.ok("pub news hello");
    Terminal::start(node.hark("sub news")).shows("add --from earliest");
    let member = "sub news --group g --from earliest --until end";
    node.ok(member);
    Terminal::start(node.hark(member)).shows("group reset g news");
}
