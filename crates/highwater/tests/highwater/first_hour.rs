//! Tests of problems that new users meet: configuration files in other text encodings, and commands
//! that must use the server given by `--url`.

use std::process::Stdio;

use tempfile::TempDir;

use crate::process::{Server, highwater, text};

fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Starts a server whose home folder is `dir`. Its settings file is written in UTF-16, as Windows
/// tools save it.
pub fn server(dir: &TempDir, settings: &str) -> Server {
    let listeners = "kafka.listen = \"localhost:0\"\nhttp.listen = \"localhost:0\"";
    let settings =
        format!("data_dir = \"~/data\"\nlogging.format = \"JSON\"\n{listeners}\n{settings}");
    std::fs::write(dir.path().join("server.toml"), utf16(&settings)).unwrap();
    let mut command = highwater(&["server", "--config=~/server.toml"]);
    command.env("HOME", dir.path()).stderr(Stdio::null());
    let server = Server::of(command);
    assert!(dir.path().join("data").is_dir());
    server
}

#[test]
fn a_connector_file_is_read_as_it_was_saved() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("in")).unwrap();
    std::fs::write(dir.path().join("in/lines"), "\u{feff}first\r\n").unwrap();
    let server = server(&dir, "worker.allowed_paths = [\"~/in\"]");
    let file = dir.path().join("lines.YAML");
    let yaml = "connector.class: filestreamsource\nfile: ~/in/lines\ntopic: lines\nerrors.tolerance: NONE\n\
                value.converter: org.apache.kafka.connect.json.JsonConverter\nvalue.converter.schemas.enable: False\n";
    std::fs::write(&file, utf16(yaml)).unwrap();
    assert!(server.run(&["topic", "create", "lines"]).status.success());
    let created = server.run(&["connector", "create", "-f", file.to_str().unwrap()]);
    assert!(created.status.success(), "{}", text(&created));
    let read = text(&server.run(&["topic", "read", "lines", "--follow", "--max", "1"]));
    assert!(read.trim_end().ends_with(" \"first\""), "{read}");

    std::fs::write(&file, format!("{yaml}topic: other\n")).unwrap();
    let repeated =
        text(&server.run(&["connector", "update", "lines", "-f", file.to_str().unwrap()]));
    assert!(repeated.contains("line 7: topic is repeated"), "{repeated}");
}

#[test]
fn a_pasted_url_is_rejected_without_its_password() {
    let dir = tempfile::tempdir().unwrap();
    let (server, file) = (server(&dir, ""), dir.path().join("shop.properties"));
    for key in [
        "database.hostname",
        "database.port",
        "topic.prefix",
        "slot.name",
        "snapshot.mode",
        "connector.class",
    ] {
        let mut keys = std::collections::BTreeMap::from([
            ("connector.class", "postgres"),
            ("topic.prefix", "shop"),
            ("database.hostname", "127.0.0.1"),
            ("database.user", "app"),
            ("database.dbname", "shop"),
        ]);
        keys.insert(key, "postgres://app:Tr0ubadour@127.0.0.1/shop");
        std::fs::write(
            &file,
            keys.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>(),
        )
        .unwrap();
        let output = server.run(&["connector", "validate", "-f", file.to_str().unwrap()]);
        let said = text(&output);
        assert!(!output.status.success() && !said.contains("Tr0ub"), "{said}");
        assert!(!said.contains(&format!("{key} {key}")), "{said}");
    }
}

#[test]
fn topic_commands_reach_the_server_that_the_url_names() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [named, other] = [&dirs[0], &dirs[1]].map(|dir| server(dir, ""));
    // The flag is more explicit than the environment's brokers.
    assert!(other.run(&["topic", "create", "by_flag", "--url", &named.url]).status.success());
    let mut command = highwater(&["topic", "create", "by_environment"]);
    command.env("HIGHWATER_URL", &named.url).env_remove("HIGHWATER_BOOTSTRAP");
    assert!(command.output().unwrap().status.success());
    let topics = text(&named.run(&["topic", "list"]));
    assert!(topics.contains("by_flag") && topics.contains("by_environment"), "{topics}");
    assert!(!text(&other.run(&["topic", "list"])).contains("by_"));

    let dir = tempfile::tempdir().unwrap();
    let misleading = server(&dir, &format!("kafka.advertise = \"{}\"", other.kafka));
    let refused = other.run(&["topic", "list", "--url", &misleading.url]);
    assert!(text(&refused).contains("another cluster"), "{}", text(&refused));
}
