//! Bundles the console's modules into one script, and its style sheets into one style sheet. A browser needs about a
//! second to fetch them one by one, and far longer on a slow link.
//!
//! This script does not parse JavaScript. It relies on Prettier's layout and on the restrictions in `eslint.config.js`:
//! only named imports, and only exported declarations.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const DECLARATIONS: [&str; 4] = ["const ", "class ", "function ", "async function "];

/// The bundled script. Each module becomes a constant `$N` that holds its exports, and is placed after the modules that
/// it imports.
#[derive(Default)]
struct Script {
    text: String,
    joined: Vec<PathBuf>,
    /// The chain of imports that led to the current module.
    importers: Vec<PathBuf>,
}

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=web");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut script = Script::default();
    script.join(&fs::canonicalize("web/main.js")?)?;
    fs::write(out.join("main.js"), compacted(&script.text))?;

    let mut style = String::new();
    for line in read(Path::new("web/style.css"))?.lines() {
        let sheet = line.split('"').nth(1).ok_or("expected only @import")?;
        style += &read(&Path::new("web").join(sheet))?;
    }
    Ok(fs::write(out.join("style.css"), compacted(&style))?)
}

impl Script {
    /// Adds a module unless it is there already, and returns its number.
    fn join(&mut self, path: &Path) -> Result<usize> {
        if let Some(number) = self.joined.iter().position(|it| it == path) {
            return Ok(number);
        }
        if self.importers.iter().any(|it| it == path) {
            return Err(format!("{} is part of an import cycle", path.display()).into());
        }
        let (folder, file) = path.parent().zip(path.file_name()).ok_or("not a file")?;
        let definition = if folder.ends_with("vendor") {
            // Libraries stay as their authors published them.
            format!("import * as $ from \"./vendor/{}\";", file.display())
        } else {
            self.importers.push(path.to_owned());
            let body = self.body(&read(path)?, folder)?;
            self.importers.pop();
            format!("const $ = (() => {{\n{body}}})();")
        };
        let number = self.joined.len();
        self.text += &definition.replacen('$', &format!("${number}"), 1);
        self.text.push('\n');
        self.joined.push(path.to_owned());
        Ok(number)
    }

    /// Turns a module into the body of a function that returns its exports.
    fn body(&mut self, mut source: &str, folder: &Path) -> Result<String> {
        let mut body = String::new();
        let mut exports = Vec::new();
        while let Some(rest) = source.strip_prefix("import ") {
            let (names, rest) = rest.split_once(" from \"").ok_or("import without from")?;
            let (target, rest) = rest.split_once("\";\n").ok_or("unfinished import")?;
            let target = folder.join(target);
            let found = fs::canonicalize(&target);
            let number =
                self.join(&found.map_err(|why| format!("{}: {why}", target.display()))?)?;
            let names = names.replace(" as ", ":").replace([' ', '\n'], "");
            writeln!(body, "const{names}=${number};")?;
            source = rest;
        }
        for line in source.lines() {
            let declaration = line.strip_prefix("export ");
            if let Some(declaration) = declaration {
                let rest = DECLARATIONS
                    .iter()
                    .find_map(|it| declaration.strip_prefix(it));
                let name = rest.and_then(|rest| rest.split([' ', '(']).next());
                exports.push(name.ok_or_else(|| format!("unsupported export: {line}"))?);
            }
            writeln!(body, "{}", declaration.unwrap_or(line))?;
        }
        writeln!(body, "return{{{}}};", exports.join(","))?;
        Ok(body)
    }
}

/// Reads a file without its indentation, its empty lines, its type annotations, and the comments that fill whole lines.
fn read(path: &Path) -> Result<String> {
    let mut kept = String::new();
    let mut is_in_comment = false;
    for mut line in fs::read_to_string(path)?.lines().map(str::trim) {
        if is_in_comment || line.starts_with("/*") {
            let end = line.split_once("*/");
            is_in_comment = end.is_none();
            line = end.map_or("", |(_, code)| code.trim());
        }
        if !line.is_empty() && !line.starts_with("//") {
            writeln!(kept, "{}", without_annotations(line))?;
        }
    }
    Ok(kept)
}

/// Removes the JSDoc comments within a line.
fn without_annotations(mut line: &str) -> String {
    let mut code = String::new();
    while let Some((before, comment)) = line.split_once("/** @")
        && let Some((_, after)) = comment.split_once("*/ ")
    {
        code += before;
        line = after;
    }
    code + line
}

/// Removes the line breaks after opening brackets and separators. A line that may end in a comment keeps its line
/// break.
fn compacted(text: &str) -> String {
    let mut compact = String::new();
    for line in text.lines() {
        compact += line;
        if !line.ends_with([',', ';', '{', '(', '[']) || line.contains("//") {
            compact.push('\n');
        }
    }
    compact
}
