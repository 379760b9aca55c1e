//! A simulated instance, the transport to it, and helpers for all tests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_servicenow::{Instances, Transport, Unanswered};
use highwater_servicenow_sim::{Broken, Entry, Fill, Instance, Simulator};
use http::{Request, Response};
use metrics_exporter_prometheus::PrometheusHandle;
use parking_lot::MutexGuard;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use tokio::sync::Notify;

pub(crate) type Properties = BTreeMap<String, String>;

/// A hook that can modify the instance's responses.
pub(crate) type ResponseHook = Box<dyn Fn(&str, &mut Response<Bytes>) + Send + Sync>;

pub(crate) const OAUTH: &str =
    "snow.auth.type=oauth2; snow.oauth.client.id=client-id; snow.oauth.client.secret=client-sesame";

/// Parses connector settings written as `key=value; key=value`, and adds valid login settings. In a
/// key, `t.` is short for `snow.table.t.`.
pub(crate) fn properties(text: &str) -> Properties {
    let login =
        "snow.url=https://Acme.test; snow.auth.username=connect; snow.auth.password=open-sesame";
    let key =
        |key: &str| if key.starts_with("t.") { format!("snow.table.{key}") } else { key.into() };
    let pairs = login.split(';').chain(text.split(';')).filter_map(|it| it.trim().split_once('='));
    pairs.map(|(name, value)| (key(name), value.to_owned())).collect()
}

struct Line {
    simulator: Simulator,
    meddler: ResponseHook,
    asked: Arc<Notify>,
}

#[async_trait]
impl Transport for Line {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Unanswered> {
        self.asked.notify_waiters();
        let uri = request.uri().to_string();
        let mut response = self.simulator.answer(request).await.map_err(|broken| match broken {
            Broken::Unreachable => Unanswered::Unsent("unreachable".into()),
            Broken::Cut | Broken::Inside(_) => Unanswered::Cut("cut".into()),
        })?;
        (self.meddler)(&uri, &mut response);
        Ok(response)
    }
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) simulator: Simulator,
    pub(crate) instances: Instances,
    asked: Arc<Notify>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::meddled(seed, Box::new(|_, _| {}))
    }

    pub(crate) fn meddled(seed: u64, meddler: ResponseHook) -> Self {
        let (simulator, asked) = (Simulator::new(seed), Arc::default());
        let line = Line { simulator: simulator.clone(), meddler, asked: Arc::clone(&asked) };
        Self { simulator, instances: Instances::over(Arc::new(line)), asked }
    }

    pub(crate) fn instance(&self) -> MutexGuard<'_, Instance> {
        self.simulator.instance()
    }

    pub(crate) fn hide_secrets(&self) {
        self.instance().switches.hidden_rows.insert("incident".into(), "category=secret".into());
    }

    /// Inserts `rows` rows with past timestamps into the `incident` table. If `category` is
    /// `secret`, an access rule hides the rows from the connector.
    pub(crate) fn fill(&self, rows: i64, per_second: i64, category: &str) {
        let cells = [("category".into(), category.into())].into();
        self.hide_secrets();
        self.instance().fill(&Fill { table: "incident".into(), rows, per_second, cells });
    }

    /// Returns the requests whose request line contains this text.
    pub(crate) fn requests(&self, text: &str) -> Vec<Entry> {
        self.instance().journal.iter().filter(|it| it.line.contains(text)).cloned().collect()
    }

    /// Waits until `count` more requests have been sent, or until requests stop.
    pub(crate) async fn after_requests(&self, count: u8) {
        for _ in 0..count {
            if tokio::time::timeout(Duration::from_secs(70), self.asked.notified()).await.is_err() {
                return;
            }
        }
    }
}

pub(crate) fn metric(metrics: &PrometheusHandle, name: &str) -> i64 {
    let (text, name) = (metrics.render(), format!("highwater_servicenow_{name}{{"));
    let line = text.lines().find(|line| line.starts_with(&name)).expect(&name);
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

pub(crate) async fn wait(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

pub(crate) fn on_paused_clock<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(work)
}

const USUAL_CASES: u32 = 16;

/// Returns a proptest configuration. The environment variable `HW_CASES` sets the number of cases,
/// and the seed combines `HW_SEED` with `salt`.
pub(crate) fn cases(salt: u64) -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(highwater_testkit::seed().wrapping_sub(1) << 8 | salt),
        max_shrink_iters: 100,
        ..highwater_testkit::config(USUAL_CASES)
    }
}

pub(crate) type CaseResult = Result<(), TestCaseError>;

/// Runs the property test `check` on random scenarios from `schedules`. `invariant` is the number
/// of the tested invariant, which selects the seed and appears in failure messages.
pub(crate) fn holds<S: Strategy>(
    invariant: u64,
    schedules: S,
    check: impl AsyncFn(S::Value) -> CaseResult,
) {
    holds_in(USUAL_CASES, invariant, schedules, check);
}

/// Like [`holds`], with another number of cases.
pub(crate) fn holds_in<S: Strategy>(
    count: u32,
    invariant: u64,
    schedules: S,
    check: impl AsyncFn(S::Value) -> CaseResult,
) {
    let config = ProptestConfig { cases: highwater_testkit::cases(count), ..cases(invariant) };
    let run = TestRunner::new(config).run(&schedules, |it| on_paused_clock(check(it)));
    run.unwrap_or_else(|failure| panic!("I{invariant}: {failure:?}"));
}

/// Asserts that `check` fails for some random scenario, with a message that contains `reason`. Used
/// to show that a property test detects a deliberately naive implementation.
pub(crate) fn breaks<S: Strategy>(
    reason: &str,
    schedules: S,
    check: impl AsyncFn(S::Value) -> CaseResult,
) {
    let config = ProptestConfig { cases: 2_000, max_shrink_iters: 0, ..cases(0) };
    let run = TestRunner::new(config).run(&schedules, |it| on_paused_clock(check(it)));
    let failure = run.expect_err("the naive rule passes").to_string();
    assert!(failure.contains(reason), "{failure}");
}
