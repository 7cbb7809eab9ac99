//! Pages that are merged from several sources.

use mqtt::MergedPage;

#[test]
fn a_page_skips_no_entry_of_any_source() {
    // Each letter is a key, and a final `+` means that the source has more.
    let cases = [
        (9, ["ac", "bc"], "abc", None),
        (3, ["ac", "b"], "abc", None),
        (2, ["ac", "bd"], "ab", Some("b")),
        (9, ["ab+", "cd"], "ab", Some("b")),
        (9, ["ad", "bc+"], "abc", Some("c")),
        (2, ["cd+", "ab"], "ab", Some("b")),
    ];
    for (max, sources, expected, next) in cases {
        let mut page = MergedPage::new(max).unwrap();
        for source in sources {
            let keys = source.trim_end_matches('+');
            for key in keys.chars() {
                page.insert(&key.to_string(), key);
            }
            if keys != source {
                page.end_at(&keys[keys.len() - 1..]);
            }
        }
        let (entries, after) = page.finish();
        assert_eq!(String::from_iter(entries), expected, "{sources:?}");
        assert_eq!(after.as_deref(), next, "{sources:?}");
    }
}
