//! Tests of how the source handles rows and cells that ServiceNow hides or sends in an unusual
//! form.

use highwater_connector::SourceConnector as _;
use highwater_servicenow_sim::row;
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::source_rig::{PAGE, Source, cell};
use crate::world::{World, metric, wait};

/// Returns a simulated ServiceNow instance that replaces `from` with `to` in all responses.
fn replacing(from: &'static str, to: &'static [u8]) -> World {
    World::meddled(
        1,
        Box::new(move |_, response| {
            let body = String::from_utf8_lossy(response.body()).into_owned();
            *response.body_mut() =
                Vec::from_iter(body.split(from).map(str::as_bytes)).join(to).into();
        }),
    )
}

#[tokio::test(start_paused = true)]
async fn hidden_rows_are_counted_once_in_the_status_the_doctor_and_a_metric() {
    for (open, page, strips_count) in
        [(0, 5000, false), (300, 5000, true), (300, 40, false), (3, 5, false)]
    {
        let (recorder, world) = (PrometheusBuilder::new().build_recorder(), World::new(1));
        let _recording = metrics::set_default_local_recorder(&recorder);
        world.fill(67, 1, "secret");
        world.fill(open, 3, "open");
        world.instance().switches.strips_count = strips_count;
        let mut source = Source::new(&world, &format!("t.batch.size={page}"));
        let findings = source.connector.examine(&source.config(), None).await.unwrap();
        assert_eq!(findings[0].code, "SNOW_ROWS_HIDDEN");
        source.start(1);
        wait(60_000).await;
        assert_eq!(metric(&recorder.handle(), "hidden_rows"), 67, "{open} rows, pages of {page}");
        assert!(source.warnings().contains("hid at least 67 rows of incident"));
        let findings = source.connector.examine(&source.config(), None).await.unwrap();
        assert!(matches!(&findings[..], [only] if only.what.contains("67")), "{findings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn capped_page_is_not_mistaken_for_hidden_rows() {
    let world = World::new(1);
    world.fill(500, 20, "open");
    world.instance().switches.page_cap = Some(70);
    let source = Source::run(&world, "").await;
    assert_eq!((source.records().len(), &*source.warnings()), (500, ""));
}

#[tokio::test(start_paused = true)]
async fn a_cell_that_is_not_valid_json_is_delivered() {
    let cases: [(&[u8], _); 5] = [
        (br"cut \ud83d", "cut \u{fffd}"),
        (br"\ude00 \ud83d\ude00 \\ud83d", "\u{fffd} \u{1f600} \\ud83d"),
        (b"caf\xe9", "caf\u{fffd}"),
        (b"bell\x07\n", "bell\x07\n"),
        (br"\u0000", "\0"),
    ];
    for (sent, expected) in cases {
        let world = replacing("ODD", sent);
        world.fill(3, 1, "open");
        world.instance().insert("incident", row([("description", "ODD")]));
        let records = Source::run(&world, "").await.records();
        assert_eq!((records.len(), cell(&records[3], "description")), (4, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_whose_id_cannot_be_queried_is_delivered_once() {
    for page in [1, 2, 100] {
        let world = World::new(1);
        let ids = [" a", "b", "javascript:c", "null", "z "];
        ids.iter().for_each(|id| world.instance().write("incident", id, row([]), 0));
        let mut source = Source::run(&world, &format!("t.batch.size={page}")).await;
        assert_eq!(Vec::from_iter(source.records().iter().map(|it| cell(it, "sys_id"))), ids);
        source.crash(0, 0).await;
        source.start(1);
        wait(10_000).await;
        assert_eq!(source.error().map(|error| error.what), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_column_that_is_hidden_in_one_row_is_a_warning() {
    let world = World::new(1);
    world.fill(3, 1, "open");
    world.instance().switches.hidden_cells.insert("incident.state".into(), "category=hr".into());
    let source = Source::run(&world, "t.fields=sys_id,sys_updated_on,state").await;
    world.instance().insert("incident", row([("category", "hr")]));
    wait(10_000).await;
    assert_eq!(source.records().len(), 4);
    assert!(source.warnings().contains("some rows of incident are returned without state"));
}

#[tokio::test(start_paused = true)]
async fn a_row_without_any_visible_column_counts_as_hidden() {
    let world = World::new(1);
    world.fill(3, 1, "open");
    world.fill(1, 1, "hr");
    for column in ["sys_id", "sys_updated_on", "sys_mod_count"] {
        world
            .instance()
            .switches
            .hidden_cells
            .insert(format!("incident.{column}"), "category=hr".into());
    }
    let source = Source::run(&world, "t.fields=sys_id,sys_updated_on").await;
    assert_eq!(source.records().len(), 3);
    assert!(source.warnings().contains("at least 1 rows"), "{}", source.warnings());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_query_narrows_its_window() {
    let world = World::new(1);
    world.fill(3_000, 1, "open");
    world.instance().switches.quota_sorted_rows = Some(200);
    let source = Source::run(&world, "").await;
    assert_eq!((source.records().len(), source.runs("incident").len()), (3_000, 1));
    let cancelled = || world.requests(PAGE).iter().filter(|it| it.status == 500).count();
    let before = cancelled();
    assert!(before < 30, "{before}");
    wait(60_000).await;
    assert_eq!(cancelled(), before);
}

#[tokio::test(start_paused = true)]
async fn a_query_with_a_join_is_paged() {
    let world = World::new(1);
    for number in 0..9 {
        let id = world.instance().insert("incident", row([("description", "disk full")]));
        let stage = if number < 5 { "open" } else { "done" };
        world.instance().insert("task_sla", row([("task", &*id), ("stage", stage)]));
    }
    let query = "descriptionCONTAINSdisk^JOINincident.sys_id=task_sla.task!stage=open";
    let source = Source::run(&world, &format!("t.query={query}; t.batch.size=2")).await;
    assert_eq!((source.records().len(), source.error().map(|it| it.what)), (5, None));
}

#[tokio::test(start_paused = true)]
async fn settings_that_oso_accepts_are_accepted() {
    let keys = "snow.tables=t,u; snow.table.u.name=problem ; snow.table.u.topic=incident; \
                snow.table.off.name=task; snow.task.id=0; snow.tls.truststore.type=JKS; \
                snow.retry.initial.backoff.ms=0; snow.retry.max.attempts=2147483647";
    let source = Source::run(&World::new(1), keys).await;
    assert!(source.warnings().contains("alias off is not listed"), "{}", source.warnings());
}
