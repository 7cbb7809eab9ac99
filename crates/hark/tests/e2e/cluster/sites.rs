//! Runs the commands of `docs/sites.md`, on free ports.

use crate::deploy::shell::Shell;
use crate::fixtures::free_port;

const MANUAL: &str = include_str!("../../../../../docs/sites.md");

#[test]
fn the_commands_for_three_zones_and_a_shop_work() {
    let Some(shell) = Shell::with(&[]) else {
        return;
    };
    let mut section = MANUAL.split_once("## Try it").unwrap().1.to_owned();
    for port in [7070, 7071, 7072, 7073, 7946, 7947, 7948] {
        section = section.replace(
            &format!(":{port}"),
            &format!(":PORT{}", free_port().unwrap()),
        );
    }
    let section = section.replace("PORT", "");
    let mut blocks = section.split("```").skip(1).step_by(2).map(str::trim);
    let mut block = || blocks.next().unwrap().lines();

    let setup = block().collect::<Vec<_>>().join("\n");
    let serve = |(n, line): (usize, &str)| {
        let script = format!("{setup}\nexport HARK_FAILURE_TIMEOUT=10s\nexec {line} >log{n} 2>&1");
        shell.write(&format!("node{n}"), &script);
        shell.begin(&format!("bash node{n}"))
    };
    let starts = Vec::from_iter(block().enumerate());
    let mut nodes = Vec::from_iter(starts.iter().copied().map(serve));
    let until_ready = || {
        for (_, start) in &starts {
            let address = start
                .split_once("--http ")
                .unwrap()
                .1
                .split(' ')
                .next()
                .unwrap();
            shell.until(&format!("hark ready --server {address}"));
        }
    };
    until_ready();
    let online = Vec::from_iter(block().map(|line| shell.ok(line)));
    assert!(online.last().unwrap().contains(" edge "), "{online:?}");

    let _shop = nodes.pop();
    nodes.clear();
    let offline = Vec::from_iter(block().map(|line| shell.ok(line)));
    let unsent = offline
        .last()
        .unwrap()
        .lines()
        .find(|it| it.starts_with("unsent"));
    assert!(unsent.unwrap().contains('1'), "{offline:?}");

    let _hubs = Vec::from_iter(starts[..3].iter().copied().map(serve));
    until_ready();
    assert_eq!(shell.ok(block().next().unwrap()), "tea\ncoffee");
}
