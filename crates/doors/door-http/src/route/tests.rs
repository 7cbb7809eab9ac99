use super::*;

#[test]
fn a_label_is_a_path_of_the_table() {
    let cases = [
        ("/", "/"),
        ("/poll", "/poll"),
        ("/topics", "/topics"),
        ("/topics/x/last", "/topics/{topic}/last"),
        ("/admin/groups/g/reset", "/admin/groups/{group}/reset"),
        ("/topics/", UNMATCHED),
        ("/topics//last", UNMATCHED),
        ("/topics/x/last/more", UNMATCHED),
        ("*", UNMATCHED),
    ];
    for (path, expected) in cases {
        assert_eq!(label(path), expected, "{path}");
    }
}
