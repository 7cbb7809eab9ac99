//! `hark analyze`: builds a report from the logs of `hark load` and `hark verify`.

use std::fs::File;
use std::io::{BufReader, Read, stdin};
use std::path::{Path, PathBuf};

use analysis::{LogError, Report, Tally, Verdict};
use clap::Args;
use files::text::Utf8Reader;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Out, Table, note};
use terminal::text::escaped;
use traffic::progress::ProgressDisplay;

/// Maximum rows per table in text output. JSON output is complete.
const ROWS_MAX: usize = 40;

#[derive(Debug, Args)]
pub struct AnalyzeArgs {
    /// Log files from `hark load --log` or `hark verify --log`, from any number of machines; `-` is standard input.
    #[arg(required = true, value_name = "LOG")]
    logs: Vec<PathBuf>,
    /// Also write the report, with plots, to this self-contained HTML file.
    #[arg(long, env = "HARK_ANALYZE_HTML", value_name = "FILE")]
    html: Option<PathBuf>,
}

pub fn run(args: &AnalyzeArgs, format: Format) -> Outcome {
    if args.html.as_deref().is_some_and(is_log) {
        return Err(Failure::usage(
            "--html names a log, and would overwrite it; name another file",
        ));
    }
    let report = read(&args.logs)?.report();
    if let Some(page) = &args.html {
        if let Some(folder) = page.parent() {
            std::fs::create_dir_all(folder).while_doing(format!("create {}", folder.display()))?;
        }
        std::fs::write(page, report.html()).while_doing(format!("write {}", page.display()))?;
        note(&format!("hark: wrote {}", page.display()));
    }
    show(&report, &mut Out::new(format)?)?;
    judge(&report)
}

fn is_log(path: &Path) -> bool {
    let file = path.is_file().then(|| File::open(path));
    let Some(Ok(text)) = file.map(|file| file.and_then(Utf8Reader::new)) else {
        return false;
    };
    let read = Tally::default().read("", BufReader::new(text.take(1 << 16)));
    !matches!(read, Err(LogError::NoLog | LogError::Io(_)))
}

fn read(logs: &[PathBuf]) -> Outcome<Tally> {
    let bytes = logs
        .iter()
        .filter_map(|log| Some(log.metadata().ok()?.len()));
    let bar = ProgressDisplay::new(Some(bytes.sum()), "{bytes}/{total_bytes}");
    let mut tally = Tally::default();
    for log in logs {
        let name = log.to_string_lossy();
        let text =
            Utf8Reader::new(bar.0.wrap_read(open(log)?)).while_doing(format!("read {name}"))?;
        let read = tally.read(&name, BufReader::with_capacity(1 << 16, text));
        read.map_err(|why| Failure::refused(format!("cannot use {name}: {why}")))?;
    }
    Ok(tally)
}

fn open(log: &Path) -> Outcome<Box<dyn Read>> {
    Ok(if log.as_os_str() == "-" {
        Box::new(stdin())
    } else {
        Box::new(File::open(log).while_doing(format!("read {}", log.display()))?)
    })
}

/// Prints the report. In text output the summary comes last, so that it stays on screen.
pub(crate) fn show(report: &Report, out: &mut Out) -> Outcome {
    if out.format == Format::Json {
        out.json(report)?;
        return out.flush();
    }
    for section in report.sections(ROWS_MAX) {
        let mut table = Table::default();
        table.row(section.header.iter().map(|name| name.to_uppercase()));
        section.rows.iter().for_each(|row| table.row(row));
        out.line(&format!("{}\n{}\n", section.title, table.text()))?;
    }
    let mut table = Table::default();
    let over_time = report.sparkline().map(|bars| ("over time", bars));
    for (name, text) in report.summary().into_iter().chain(over_time) {
        table.row([name, &text]);
    }
    out.line(&format!(
        "{}\n\n{}",
        table.text(),
        escaped(&report.headline())
    ))?;
    out.flush()
}

/// Converts the verdict to an exit status. The failure has no message, because the report has the details.
pub(crate) fn judge(report: &Report) -> Outcome {
    match report.verdict {
        Verdict::Wrong => Err(Failure::failed("")),
        Verdict::Correct | Verdict::Partial | Verdict::Unchecked => Ok(()),
    }
}
