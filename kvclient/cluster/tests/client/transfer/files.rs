//! Reads realistic handwritten and generated files, and checks the errors reported for invalid
//! files.

use kv_cluster::transfer::{AnyEntry, Entry, Export, Format, ReadError, read, read_all};

pub(super) fn entries(
    file: impl AsRef<[u8]>,
) -> Result<Vec<(String, String)>, ReadError<&'static str>> {
    entries_in_format(file, None)
}

fn entries_in_format(
    file: impl AsRef<[u8]>,
    format: Option<Format>,
) -> Result<Vec<(String, String)>, ReadError<&'static str>> {
    let mut entries = Vec::new();
    let on_entry = |Entry { key, value }: Entry| {
        entries.push((key, value));
        Ok::<_, &str>(())
    };
    read(file.as_ref(), format, on_entry)?;
    Ok(entries)
}

fn two_pairs() -> Vec<(String, String)> {
    vec![("a".to_owned(), "1".to_owned()), ("b".to_owned(), "zwei; \"2\"\n".to_owned())]
}

#[test]
fn an_export_round_trips() {
    let mut file = Vec::new();
    let mut export = Export::begin(42, &mut file);
    for (key, value) in &two_pairs() {
        export.add(key, value, &mut file);
    }
    export.end(&mut file);
    assert_eq!(entries(&file), Ok(two_pairs()));
    let mut empty = Vec::new();
    Export::begin(0, &mut empty).end(&mut empty);
    assert_eq!(entries(&empty), Ok(Vec::new()));
    file.truncate(file.len() - 3);
    assert!(entries(&file).unwrap_err().to_string().starts_with("EOF while parsing"));
}

#[test]
fn binary_values_follow_the_keys_of_an_export() {
    let mut file = Vec::new();
    let mut export = Export::begin(42, &mut file);
    export.add("a", "1", &mut file);
    let binary_pairs = [(&b"b"[..], &b""[..]), (b"c", b"\xff"), (b"\xff", b"x")];
    for (key, value) in &binary_pairs {
        export.add_other(key, value, 7, &mut file);
    }
    export.end(&mut file);
    let mut decoded = Vec::new();
    let on_entry = |entry| {
        decoded.push(entry);
        Ok::<_, &str>(())
    };
    read_all(&file[..], None, on_entry).expect("the export is valid");
    let binary_pairs =
        binary_pairs.iter().map(|(key, value)| AnyEntry::Other(key.to_vec(), value.to_vec()));
    let text = AnyEntry::Text(Entry { key: "a".to_owned(), value: "1".to_owned() });
    assert_eq!(decoded, [text].into_iter().chain(binary_pairs).collect::<Vec<_>>());
    assert!(
        entries(&file)
            .unwrap_err()
            .to_string()
            .starts_with("the value of \"c\" is not valid UTF-8")
    );
    file.truncate(file.len() - 3);
    assert!(entries(&file).is_err(), "accepted a truncated file");
}

#[test]
fn equivalent_formats_result_in_the_same_entries() {
    let a = r#"{"key":"a","value":"1"}"#;
    let b = r#"{"value":"zwei; \"2\"\n","key":"b"}"#;
    let csv = "a;1\r\nb;\"zwei; \"\"2\"\"\n\"\r\n";
    let utf16: Vec<u8> =
        format!("\u{feff}{csv}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let shapes = [
        format!("{a}\n{b}\n"),
        format!("\u{feff}[{a},{b}]"),
        csv.to_owned(),
        format!("Key;Value\r\n{csv}"),
        "value,note,key,\n1,x,a,\n,,,\n\"zwei; \"\"2\"\"\n\",,b,\n".to_owned(),
        format!("sep=;\r\n{csv}"),
        csv.replace("a;1", "a,1").replace("b;", "b,"),
        csv.replace("a;1", "a\t1").replace("b;", "b\t"),
        "key, value\na, 1\nb,\"zwei; \"\"2\"\"\n\"\n".to_owned(),
    ];
    for shape in shapes {
        assert_eq!(entries(&shape), Ok(two_pairs()), "{shape}");
    }
    assert_eq!(entries(utf16), Ok(two_pairs()));
}

#[test]
fn empty_rows_may_precede_the_first_row() {
    for file in ["\nkey,value\na,1\n", ";;\r\n\r\nvalue;key\r\n1;a\r\n", "sep=,\n\nkey,value\na,1"]
    {
        assert_eq!(entries(file), entries("a,1"), "{file}");
    }
}

#[test]
fn a_quoted_value_does_not_make_the_delimiter_ambiguous() {
    for (file, value) in [("a,\"x;y\"\n", "x;y"), ("\"a\";\"1,5\"\n", "1,5"), ("a;x,y,z", "x,y,z")]
    {
        assert_eq!(entries(file), Ok(vec![("a".to_owned(), value.to_owned())]), "{file}");
    }
}

#[test]
fn the_first_value_may_be_empty() {
    let expected = entries("key,value\na,\nb,2\n").expect("the file is valid");
    for file in ["a,\nb,2\n", "a;\"\"\r\nb;2\r\n", "a\t\nb\t2\n"] {
        assert_eq!(entries(file).as_ref(), Ok(&expected), "{file}");
    }
}

#[test]
fn invalid_files_are_rejected_with_the_line() {
    for (file, error) in [
        ("", "the file is empty"),
        (r#"{"a":"1","b":2}"#, "invalid type: integer `2`, expected a value as a quoted string"),
        (
            "{\"keys\":{\n\"a\":true}}",
            "invalid type: boolean `true`, expected a value as a quoted string at line 2",
        ),
        ("{\"keys\":{\n\"\":\"1\"}}", "the key must not be empty"),
        ("a,1\nb\n", "line 2: expected 2 columns, a key and a value, but found 1"),
        ("sep=,\na,1\n,2\n", "line 3: the key must not be empty"),
        ("a;1,2\n", "line 1: the delimiter between key and value is ambiguous"),
        ("a,x;y,z\n", "line 1: the delimiter between key and value is ambiguous"),
        ("a,\"x;y\",note\n", "line 1: expected 2 columns, a key and a value, but found 3"),
        ("Settings,\nvalue,key\n1,a\n", "line 2: the header is not the first row"),
        ("Sheet;1\n\nKey;Value\na;1\n", "line 3: the header is not the first row"),
        ("key,value,Value\na,1,2\n", "line 1: the header has more than one"),
        ("\nkey,key,value\na,b,2\n", "line 2: the header has more than one"),
        ("a,1\r\nb,2\r\nc\r\nd,4\r\n", "line 3: expected 2 columns"),
        ("a,\"1\n2\"\n\n\nc", "line 5: expected 2 columns"),
        (r#"{"key":"a","value":"abcd","flags":"-v"}"#, "unexpected field \"flags\""),
        (r#"[{"key":"a","value":"1","keys":"b"}]"#, "unexpected field \"keys\""),
        ("just text\n", "line 1: expected JSON, or a key and a value"),
        (
            "key,value\nmotd,Hello, world\n",
            "line 2: expected 2 columns as in the header, but found 3; quote values that contain a \
             comma",
        ),
        ("value,note,key,\n1,x,a,b\n", "line 2: expected 3 columns as in the header, but found 4"),
        (
            "key,value\nmotd,Hello\nworld\n",
            "line 3: expected 2 columns as in the header, but found 1",
        ),
        (
            "a,1\nb,2,3\n",
            "line 2: expected 2 columns, a key and a value, but found 3; quote values that contain \
             a comma",
        ),
        ("a,1\ncolours, \"red, green\"\n", "line 2: unexpected space before a quote. Remove it"),
        ("key,value, \"note\"\na,1\n", "line 1: unexpected space before a quote"),
        ("\"key\" ,value\na,1\n", "line 1: unexpected text after the closing quote"),
        ("sep=,\na, 1\n", "line 2: the cell starts with a space. Remove the space, or quote"),
        (
            "a,1\nb,\"red\" wine\n",
            "line 2: unexpected text after the closing quote. Quote the whole cell",
        ),
        (
            "sep=,\na,\"1\n2\n3\" 4\n",
            "line 4: unexpected text after the closing quote of the cell that starts on line 2",
        ),
        ("a,1\nb,\"2\nc,3\n", "line 2: the closing quote is missing"),
        (r#"[{"Key":"a","Value":"1"}]"#, "unexpected field \"Value\"; expected an object"),
        (r#"{"header":{},"count":"1"}"#, "unexpected field \"count\""),
        (
            "\"ClusterID\" : 1\n\"Key\" : \"a\"\n",
            "line 1: expected JSON, or a key and a value separated by a comma",
        ),
    ] {
        let message = entries(file).expect_err(file).to_string();
        assert!(message.starts_with(error), "{message}");
    }
    assert_eq!(entries_in_format("\r\n", Some(Format::Json)), entries(""));
    let semicolon_csv = Some(Format::Csv { delimiter: Some(b';') });
    assert_eq!(
        entries_in_format("a;1,2\n", semicolon_csv),
        Ok(vec![("a".to_owned(), "1,2".to_owned())])
    );
}

#[test]
fn base64_entries_are_decoded() {
    let list = r#"{"keyBase64":"/wA=","value":"1"}{"key":"a","valueBase64":"/g=="}{"keyBase64":"Yg==","valueBase64":""}"#;
    let mut decoded = Vec::new();
    let on_entry = |entry| {
        decoded.push(entry);
        Ok::<_, &str>(())
    };
    read_all(list.as_bytes(), None, on_entry).expect("the entries are valid");
    let binary_pairs = [(&b"\xff\0"[..], &b"1"[..]), (b"a", b"\xfe"), (b"b", b"")];
    assert_eq!(
        decoded,
        binary_pairs.map(|(key, value)| AnyEntry::Other(key.to_vec(), value.to_vec()))
    );
    let error =
        entries(r#"{"keyBase64":"a b","value":"1"}"#).expect_err("invalid base64").to_string();
    assert!(error.starts_with("\"a b\" is not valid base64"), "{error}");
}

#[test]
fn flat_objects_contain_keys_and_values() {
    let pairs = |pairs: &[(&str, &str)]| {
        Ok(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    };
    assert_eq!(entries(r#"{"a":"1", "b":""}"#), pairs(&[("a", "1"), ("b", "")]));
    // These names also occur in other formats.
    assert_eq!(
        entries(r#"{"version":"1.2","lease":"x","name":"shop"}"#),
        pairs(&[("version", "1.2"), ("lease", "x"), ("name", "shop")])
    );
    assert_eq!(entries(r#"{"count":"1"}"#), pairs(&[("count", "1")]));
    assert_eq!(entries(r#"{"keys":"2","lease":"x"}"#), pairs(&[("keys", "2"), ("lease", "x")]));
    // Larger than the buffering limit.
    let many_pairs: String = (0..200_000).map(|n| format!(",\"k{n}\":\"v{n}\"")).collect();
    assert_eq!(
        entries(format!("{{{}}}", &many_pairs[1..])).map(|entries| entries.len()),
        Ok(200_000)
    );
    for records in [
        r#"{"name":"alice","city":"Ulm"}{"name":"bob","city":"Bonn"}"#,
        r#"[{"name":"alice","city":"Ulm"}]"#,
        r#"{"key":"a","valeu":"1"}"#,
        r#"{"key":"a","value":"1"}{"name":"bob"}"#,
        r#"{"name":"shop","scripts":{"build":"make"}}"#,
        r#"{"count":2,"name":"shop"}"#,
    ] {
        let mut count = 0;
        let on_entry = |_| {
            count += 1;
            Ok::<_, &str>(())
        };
        assert!(read(records.as_bytes(), None, on_entry).is_err(), "{records}");
        assert!(count == 0 || records.starts_with(r#"{"key":"a","value""#), "{records}");
    }
}

#[test]
fn the_order_of_fields_does_not_change_what_is_imported() {
    for (names, is_flat) in [
        (&["key", "host"][..], true),
        (&["value", "name", "version"], true),
        (&["kvs", "keys", "flags", "name"], true),
        (&["key", "value", "id"], false),
        (&["key", "valeu"], false),
        (&["kye", "value", "count"], false),
    ] {
        for first in 0..names.len() {
            let names = [&names[first..], &names[..first]].concat();
            let fields: Vec<_> = names.iter().map(|name| format!(r#""{name}":"x""#)).collect();
            match entries(format!("{{{}}}", fields.join(","))) {
                Ok(pairs) => {
                    assert!(is_flat && pairs.iter().map(|(key, _)| key).eq(&names), "{pairs:?}")
                }
                Err(error) => {
                    assert!(
                        !is_flat && error.to_string().contains("is ambiguous"),
                        "{names:?}: {error}"
                    )
                }
            }
        }
    }
}

#[test]
fn lines_of_other_formats_are_not_csv() {
    for (file, format) in [
        ("ALLOWED=alice,bob\nHOSTS=h1,h2\n", None),
        ("hosts: a,b\n", None),
        ("hosts:a,b\n", None),
        ("Dear Ann,hello\n", None),
        ("Hello, world\n", None),
        ("a,1\nINSERT INTO kv VALUES (1,2);\n", None),
        ("let pair = (a\t1)\n", None),
        ("- a;b\n", None),
        // Only the file name reveals that these lines come from a crontab.
        ("0,30 * * * * backup\n", Some(Format::JsonOrCsvWithHeader)),
    ] {
        let error = entries_in_format(file, format).expect_err(file).to_string();
        assert!(error.contains("the file may not be CSV. Add the header"), "{error}");
    }
    let expected = Ok(vec![("user: 1".to_owned(), "x".to_owned())]);
    for (file, format) in [
        ("key,value\nuser: 1,x\n", Some(Format::JsonOrCsvWithHeader)),
        ("sep=,\nuser: 1,x\n", None),
        ("user: 1,x\n", Some(Format::Csv { delimiter: None })),
    ] {
        assert_eq!(entries_in_format(file, format), expected, "{file}");
    }
}

#[test]
fn keys_without_values_are_not_imported() {
    let kvs = r#"{"key":"ZA==","mod_revision":3},{"key":"ZQ==","mod_revision":4}"#;
    let dump_with =
        |last: &str| format!(r#"{{"header":{{"revision":5}},"kvs":[{kvs}{last}],"count":2}}"#);
    for file in [dump_with(""), "key,value\nd,\ne,\n".to_owned()] {
        let error =
            read_all(file.as_bytes(), None, |_| Ok::<_, &str>(())).expect_err(&file).to_string();
        assert!(
            error.starts_with(
                "the file contains keys without values, like the output of `etcdctl get \
                 --keys-only`"
            ),
            "{error}"
        );
    }
    // A single non-empty value shows that the others really are empty.
    let full_dump = dump_with(r#",{"key":"Zg==","mod_revision":4,"value":"MQ=="}"#);
    let pairs =
        [("d", ""), ("e", ""), ("f", "1")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(entries(full_dump), Ok(pairs.to_vec()));
    assert_eq!(entries("key,value\nd,\ne,\nf,1\n"), Ok(pairs.to_vec()));
}

#[test]
fn special_characters_are_preserved_in_cells() {
    let rows = "size,5\" pipe\nname,the \"big\" one\nempty,\n\"a\"\"b\",\" c \"\n";
    let expected =
        [("size", "5\" pipe"), ("name", "the \"big\" one"), ("empty", ""), ("a\"b", " c ")];
    assert_eq!(
        entries(rows),
        Ok(expected.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec())
    );
}

#[test]
fn huge_entries_are_refused_before_they_are_read() {
    for (start, repeated, error) in [
        (r#"{"key":"a","value":""#, r#"\"a"#, "too large"),
        (r#"{"keys":{""#, "k", "too large"),
        (r#"{"header":["#, "{},", "too large"),
        ("{", r#""index":"1","#, "too large"),
        ("sep=,\n", " ", "line 2: the entry is too large"),
        ("key,value\n\n", ",", "line 3: the entry is too large"),
        ("key,value\na,\"", "b\n", "line 2: the entry is too large"),
        ("key,value\n", "a,\n", "keys without values"),
        (r#"{"key":"a","value":"1","valueBase64":"Mg=="}"#, " ", "more than one key or value"),
    ] {
        let file = start.to_owned() + &repeated.repeat((6 << 20) / repeated.len());
        let mut unread = file.as_bytes();
        let message = read_all(&mut unread, None, |_| Err("an entry")).unwrap_err().to_string();
        assert!(message.contains(error) && !unread.is_empty(), "{start}: {message}");
    }
    // The largest value may grow sixfold in JSON, and twofold in CSV.
    let length = kv_cluster::protocol::MAX_REQUEST_BYTES - 1;
    let json = format!(r#"{{"a":"{}"{}}}"#, r"\u0001".repeat(length), " ".repeat(length * 2));
    for file in [json, format!("key,value\na,\"{0}{0}\"\n", "\"".repeat(length))] {
        assert_eq!(entries(file).map(|entries| entries[0].1.len()), Ok(length));
    }
}
