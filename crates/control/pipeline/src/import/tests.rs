use super::*;

const AVRO: &str = "io.confluent.connect.avro.AvroConverter";
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";

fn connector(more: &[(&str, &str)]) -> Settings {
    let base = [
        ("connector.class", "io.debezium.connector.postgresql.PostgresConnector"),
        ("database.hostname", "db1"),
        ("database.user", "app"),
        ("database.password", "s3cret"),
        ("database.dbname", "shop"),
        ("topic.prefix", "dbz"),
        ("key.converter", JSON),
        ("value.converter", JSON),
    ];
    base.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn is_secret(key: &str) -> bool {
    key.contains("password") || key.contains("user.info")
}

fn translate(config: &Settings) -> Result<ImportedPipeline, CommandError> {
    let choices = ImportChoices { name: "shop", brokers: "b1:9092", takes_offset: true, is_secret };
    translate_connector(config.clone(), &choices)
}

fn holder(text: &str, config: &Settings) -> Result<Settings, CommandError> {
    offset_holder(&PipelineSpec::read(text, "")?, text, config, true)
}

#[test]
fn each_setting_goes_to_the_part_that_obeys_it() {
    let config = connector(&[
        ("table.include.list", "public.orders"),
        ("decimal.handling.mode", "string"),
        ("value.converter.schemas.enable", "false"),
        ("max.batch.size", "100"),
    ]);
    let imported = translate(&config).unwrap();
    assert!(imported.untranslated.is_empty(), "{:?}", imported.untranslated);

    let (source, destination) = imported.text.split_once("destinations:").unwrap();
    for line in ["'postgres://app@db1:5432/shop'", "list: public.orders", "slot.name: debezium"] {
        assert!(source.contains(line), "{line} in {source}");
    }
    for line in ["mode: events", "'dbz.{schema}.{table}'", "mode: string", "key.schemas.enable"] {
        assert!(destination.contains(line), "{line} in {destination}");
    }
    assert!(!imported.text.contains("value.schemas") && !imported.text.contains("max.batch"));

    let holder = holder(&imported.text, &config).unwrap();
    assert_eq!(holder["database.password"], "${env:DATABASE_PASSWORD}");
    assert_eq!([&holder["name"], &holder["connector.class"]], ["shop", "PostgresConnector"]);
}

#[test]
fn no_secret_is_written_or_reported() {
    let imported = translate(&connector(&[
        ("value.converter", AVRO),
        ("value.converter.schema.registry.url", "https://app:s3cret,x@r1,https://app:s3cret@r2"),
        ("value.converter.basic.auth.user.info", "app:s3cret"),
        ("database.sslpassword", "${env:A}s3cret"),
        ("column.mask.hash.SHA-256.with.salt.s3cret", "public.customers.email"),
        ("producer.override.sasl.jaas.config", "password=s3cret"),
        ("schema.history.internal.producer.sasl.jaas.config", "password=s3cret"),
    ]))
    .unwrap();

    let ImportedPipeline { text, untranslated, notes } = imported;
    assert!(!format!("{text}{untranslated:?}{notes:?}").contains("s3cret"), "{text}");
    assert!(text.contains("'https://r1,https://r2'"), "{text}");
    assert!(text.contains("column.exclude.list: public.customers.email"), "{text}");
}

#[test]
fn a_takeover_needs_resolved_comments_and_the_same_position() {
    let config = connector(&[("transforms", "a"), ("transforms.a.type", "x.MaskField$Value")]);
    let imported = translate(&config).unwrap();
    assert!(holder(&imported.text, &config).unwrap_err().what.starts_with("line 3"));

    let text = imported.text.replace(UNTRANSLATED, "#");
    assert!(holder(&text, &config).is_ok());
    for (old, new) in [
        ("slot.name: debezium", "slot.name: other"),
        ("topic.prefix: dbz", "topic.prefix: other"),
        ("begin: earliest", "begin: now"),
        ("begin: earliest", "begin: NOW"),
        ("begin: earliest", "begin: auto"),
        ("begin: earliest", "begin: ''"),
    ] {
        assert!(holder(&text.replace(old, new), &config).is_err(), "{new}");
    }

    let copy = text.replace("mode: events", "mode: copy");
    assert!(holder(&copy.replace("begin: earliest", "begin: auto"), &config).is_ok());
    assert!(holder(&copy.replace("begin: earliest", "begin: now"), &config).is_err());

    let planned = without_taken_slot(&PipelineSpec::read(&text, "").unwrap(), &text);
    assert_eq!(planned, text.replace("name: debezium", "name: highwater_import_check"));
}

#[test]
fn other_products_keep_their_topics() {
    let sql_server = ("connector.class", "io.debezium.connector.sqlserver.SqlServerConnector");
    let text = translate(&connector(&[sql_server, ("database.names", "erp")])).unwrap().text;
    assert!(text.contains("'dbz.erp.{schema}.{table}'"), "{text}");
    assert!(translate(&connector(&[sql_server, ("database.names", "a,b")])).is_err());

    let mysql = ("connector.class", "io.debezium.connector.mysql.MySqlConnector");
    let text = translate(&connector(&[mysql, ("database.include.list", "a,b")])).unwrap().text;
    assert!(text.contains("'mysql://app@db1:3306/a'") && text.contains("'a,b'"), "{text}");
    assert!(translate(&connector(&[mysql, ("database.include.list", "a.*")])).is_err());
}
