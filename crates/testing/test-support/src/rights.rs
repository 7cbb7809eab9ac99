//! Parses the manual's table of required rights, so that tests can compare it with the code.

#[derive(Debug)]
pub struct RequiredRights {
    /// The first column, such as "create a topic".
    pub action: String,
    /// The rights as pairs of operation and resource kind, such as `("create", "topic")`.
    pub rights: Vec<(String, String)>,
}

/// Returns the rows of the table under "Rules" in `docs/security.md`.
///
/// # Panics
/// If the table is missing.
pub fn required_rights() -> Vec<RequiredRights> {
    // Embedding the page would rebuild every test after each edit of it.
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/security.md");
    let manual = std::fs::read_to_string(path).unwrap_or_default();
    let table = manual.lines().skip_while(|line| *line != "| to | needs |");
    let rows = table.skip(2).map_while(|line| {
        let (action, needs) = line
            .strip_prefix("| ")?
            .strip_suffix(" |")?
            .split_once(" | ")?;
        let rights = needs.split(" and ").map(|right| {
            let (operation, kind) = right.split_once(" on the ").unwrap_or_default();
            (operation.trim_matches('`').to_owned(), kind.to_owned())
        });
        Some(RequiredRights {
            action: action.to_owned(),
            rights: rights.collect(),
        })
    });
    let rows: Vec<_> = rows.collect();
    assert!(!rows.is_empty(), "docs/security.md has no table of rights");
    rows
}
