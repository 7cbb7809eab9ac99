//! Tests of the coordinator through its public API: scripted scenarios and random histories.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod assignor;
mod consumer_protocol;
mod deliveries;
mod history;
mod limits;
mod reconciling;
mod records;
mod scenarios;
mod script;

fn error_name(error: &groups::Error) -> String {
    let debug = format!("{error:?}");
    let mut name = String::new();
    for letter in debug.chars().take_while(char::is_ascii_alphabetic) {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}
