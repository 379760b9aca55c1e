//! Serves a simulated database that advances in real time, until the process is killed.

mod scripted;

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use highwater_oracle_double::{Double, Grants, Instance, ListenerConfig, Profile};
use highwater_oracle_sim::{Call, FolderDatabase, Moment, ora};

const USAGE: &str = "oracle-double FOLDER PORT 19|23\n\
                     serves the SIMULATED database that FOLDER/simulation.json describes, as \
                     c##cdc/secret@127.0.0.1:PORT/ORCL in the manner of that release; it begins to work once there is a \
                     file FOLDER/begun. If FOLDER/grants.sql exists, the user has only the privileges that it grants. \
                     FOLDER/dictionary.tsv may hold further rows of the dictionary. \
                     FOLDER/expired-reads may hold the number of first reads of table rows that fail with ORA-01555\n\
                     oracle-double script\n\
                     serves an empty database on a free port, and changes it as the standard input says";

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let served =
        if arguments == ["script"] { scripted::serve() } else { serve(&arguments).map(drop) };
    let Err(error) = served else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::from(2)
}

fn serve(arguments: &[String]) -> Result<!, Box<dyn Error>> {
    let [folder, port, release] = arguments else { return Err(USAGE.into()) };
    let profile = match release.as_str() {
        "19" => Profile::V19,
        "23" => Profile::V23,
        _ => return Err(USAGE.into()),
    };
    let database = FolderDatabase::open(Path::new(folder))?;
    let listening = ListenerConfig {
        profile,
        port: port.parse()?,
        largest_packet: 8_192,
        ..ListenerConfig::default()
    };
    let (instance, script) =
        (Instance::new(database.simulation.clone()), Path::new(folder).join("grants.sql"));
    if script.exists() {
        instance.shape().grants = Some(Grants::of_script(&std::fs::read_to_string(script)?)?);
    }
    instance.shape().declared =
        std::fs::read_to_string(Path::new(folder).join("dictionary.tsv")).unwrap_or_default();
    instance.shape().denied_views = Path::new(folder).join("denied-views");
    let expired = std::fs::read_to_string(Path::new(folder).join("expired-reads"));
    for _ in 0..expired.map_or(Ok(0), |count| count.trim().parse::<u32>())? {
        let error = ora(1555, "snapshot too old");
        database.simulation.fail_next(Call::TableRows, Moment::Before, error);
    }
    let _double = Double::start(listening, Arc::new(instance))?;
    database.go_on()?;
    loop {
        std::thread::park();
    }
}
