use highwater_connector::Routing;

use super::*;
use crate::settings::sample::config;
use crate::settings::{fingerprint, problems, routing};

/// Every key of OSO's connector, with its default if that is supported.
const ALL: &str = r"
    database.host=db database.port=1521 database.service=ORCL database.sid= database.url=
    database.user=u database.password=p database.wallet.location=/wallet database.pdbs=PDB1
    database.tls.truststore.location= database.tls.truststore.password=p
    database.tls.truststore.type=JKS database.kerberos.ccache= database.connection.properties=
    database.idle.timeout.ms=300000 database.fan.enabled=false capture.mode=online mining.mode=auto
    start.scn=1 archive.destination=LOG_ARCHIVE_DEST_1 mining.target.latency.ms=2000
    mining.max.logs.per.step=8 mining.fetch.size=10000 mining.query.timeout.ms=600000
    mining.session.max.age.ms=3600000 mining.decode.threads=0 mining.inlist.max=1000
    mining.catchup.threshold.ms=300000 mining.catchup.parallelism=2 rac.safety.lag.ms=-1
    buffer.memory.max.bytes=268435456 buffer.spill.dir=/spill buffer.spill.max.bytes=10737418240
    txjournal.topic=j txjournal.threshold.ms=300000 txjournal.threshold.events=100000
    txjournal.chunk.max.bytes=524288 transaction.max.age.ms=-1 transaction.max.age.action=fail
    transaction.orphan.check.interval.ms=300000 transaction.orphan.action=release lob.mode=skip
    lob.max.bytes=1048576 lob.oversize.action=fail unavailable.placeholder=__cdc_unavailable_value
    on.decode.error=fail retry.max.time.ms=86400000 retry.extra.error.codes=ORA-12805
    log.sensitive.data=false

    topic.prefix=shop topic.template=${prefix}.${schema}.${table} tables.include=PDB1\.HR\..*
    tables.exclude=.*_TMP tables.case.sensitive=false columns.exclude=.*\.PIN users.exclude=BATCH
    key.missing=fail key.columns=HR.EMP:ID tombstones.on.delete=true output.format=debezium
    decimal.mode=string temporal.mode=text schema.name.adjustment.mode=none
    field.name.adjustment.mode=none ops.topic=o schema.topic=s dlq.topic=d heartbeat.topic=h
    transactions.topic=t transactions.topic.enabled=false kafka.bootstrap.servers=kafka:9092
    kafka.security.protocol=SASL_SSL kafka.sasl.jaas.config=secret
    internal.topic.replication.factor=-1 journal.converter=Json journal.converter.schemas.enable=false
    heartbeat.interval.ms=10000 eos.batch.max.records=5000 eos.batch.max.ms=500
    eos.batch.max.bytes=16777216 eos.split.max.records=500000 eos.split.max.bytes=268435456
    poll.max.records=2000 poll.linger.ms=50 shutdown.timeout.ms=30000

    dictionary.build.interval.ms=86400000 dictionary.build.time=02:00 dictionary.database.url=
    signals.topic=g snapshot.mode=initial snapshot.threads=4 snapshot.chunk.rows=100000
    snapshot.chunk.retries=5 snapshot.fetch.size=5000 snapshot.max.pending.chunks=8
    snapshot.tables.order=PDB1.HR.EMP snapshot.select.override.PDB1.HR.EMP=ID>0
";

const FORMS: [(&str, &str); 2] = [("cdc.decimal.mode", "string"), ("cdc.temporal.mode", "text")];

fn theirs(pairs: &[(&str, &str)]) -> Config {
    config(&[&[("connector.class", CLASS)], pairs].concat())
}

fn refused(config: &Config) -> Vec<String> {
    problems(config).into_iter().map(|problem| problem.key).collect()
}

#[test]
fn every_oso_key_is_accepted() {
    let all: Vec<_> = ALL.split_whitespace().map(|pair| format!("cdc.{pair}")).collect();
    let all: Vec<_> = all.iter().map(|pair| pair.split_once('=').unwrap()).collect();
    assert_eq!(problems(&theirs(&all)), []);
}

#[test]
fn unsupported_value_is_rejected_without_being_quoted() {
    for (key, value) in [
        ("cdc.decimal.mode", "double"),
        ("cdc.temporal.mode", "adaptive_time"),
        ("cdc.output.format", "confluent"),
        ("cdc.field.name.adjustment.mode", "avro"),
        ("cdc.internal.topic.replication.factor", "3"),
        ("cdc.database.tls.truststore.location", "/trust.jks"),
        ("cdc.database.kerberos.ccache", "/krb5cc"),
        ("cdc.database.connection.properties", "oracle.net.wallet_password=hush"),
    ] {
        let config = config(&[(key, value)]);
        assert_eq!(refused(&config), [key]);
        assert!(!problems(&config)[0].message.contains(value), "{key}");
    }
}

#[test]
fn unset_keys_have_osos_defaults_under_its_class() {
    let modes = |pairs| crate::settings::Settings::new(&theirs(pairs)).unwrap().debezium.modes;
    assert_eq!(modes(&[]), Some(highwater_cdc::encode::ValueModes::default()));
    assert_eq!(modes(&FORMS), None);
    assert_eq!(refused(&theirs(&FORMS[1..])), ["cdc.decimal.mode"]);
    assert_eq!(refused(&theirs(&[("topic.routing", "trail")])), ["cdc.temporal.mode"]);
    let mixed = [("cdc.temporal.mode", "adaptive"), ("decimal.handling.mode", "double")];
    assert_eq!(refused(&theirs(&mixed)), ["cdc.temporal.mode"]);
    assert_eq!(refused(&theirs(&FORMS)), [""; 0]);
    assert_eq!(routing(&theirs(&FORMS)), Routing::Tables("shop".to_owned()));
    assert_eq!(routing(&theirs(&[("topic.routing", "trail")])), Routing::Trail("shop".to_owned()));
    assert_eq!(fingerprint(&theirs(&[])), fingerprint(&config(&[("topic.routing", "table")])));
}

#[test]
fn oso_client_settings_are_treated_as_passwords() {
    let keys = keys();
    let kind = |name| keys.iter().find(|key| key.covers(name)).unwrap().key_type;
    assert_eq!(kind("cdc.kafka.sasl.jaas.config"), KeyType::Password);
    assert_eq!(kind("cdc.journal.converter.basic.auth.user.info"), KeyType::Password);
    assert_eq!(kind("cdc.kafka.bootstrap.servers"), KeyType::String);
}
