//! Random test scenarios for the source. Rows are written to a table, a filtered table, a view and
//! a log table while the source reads them.
//!
//! The scenarios include hidden rows, late commits, injected faults, and crashes after any request.

use highwater_servicenow_sim::{Row, Switches, row};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::source_rig::Source;
use crate::world::{OAUTH, World, wait};

pub(crate) const TABLES: [&str; 4] = ["incident", "problem", "incident_sla", "syslog"];
pub(crate) const LATENCY_MS: i64 = 20;

/// Maximum number of rows with the same ID in the simulated database view, where a join repeats
/// IDs.
pub(crate) const JOINED: usize = 3;

const ALIASES: &str = "snow.tables=t,p,v,l; \
    snow.table.p.name=problem; snow.table.p.topic=p; snow.table.p.query=priority=0^ORpriority=1^NQstate>=2; \
    snow.table.v.name=incident_sla; snow.table.v.topic=v; snow.table.v.sys.id.field=inc_sys_id; \
    snow.table.v.timestamp.field=inc_sys_updated_on; \
    snow.table.l.name=syslog; snow.table.l.topic=l; snow.table.l.timestamp.field=sys_created_on";

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Writes `rows` rows to each table, starting at row `first`. The rows become visible after a
    /// delay. `late` gives that delay as a fraction of the longest delay that the source's settings
    /// tolerate.
    Write {
        first: u8,
        rows: u8,
        late: f64,
    },
    Wait(u64),
    Requests(u8),
    Crash {
        kept: usize,
        stored: usize,
        tasks: u32,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) page: usize,
    pub(crate) overlap: i64,
    pub(crate) lag: i64,
    pub(crate) permits: usize,
    /// A bitmask that selects the rows that the simulated access rules hide from the source.
    pub(crate) hidden: u64,
    pub(crate) fault_rate: f64,
    /// True if the scenario includes three complications: rows that become visible late, server
    /// nodes with different clocks, and row IDs that are not plain hexadecimal.
    pub(crate) is_disorderly: bool,
    pub(crate) steps: Vec<Step>,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..64_u8, 1..20_u8, -1.0..1.0).prop_map(|(first, rows, late)| Step::Write { first, rows, late }),
        3 => (0..3_000_u64).prop_map(Step::Wait),
        4 => (1..40_u8).prop_map(Step::Requests),
        1 => (0..9_usize, 0..9_usize, 1..5_u32).prop_map(|(kept, stored, tasks)| Step::Crash { kept, stored, tasks }),
    ]
}

prop_compose! {
    pub(crate) fn schedules()(
        (seed, is_disorderly) in any::<(u64, bool)>(),
        (page, overlap, lag, permits) in (1..9_usize, 0..4_i64, 0..3_i64, 1..5_usize),
        hidden in vec(any::<u64>(), 0..4).prop_map(|masks| masks.iter().fold(0, |all, mask| all | mask)),
        fault_rate in prop_oneof![Just(0.0), 0.0..0.3],
        steps in vec(step(), 10..50),
    ) -> Schedule {
        Schedule { seed, page, overlap, lag, permits, hidden, fault_rate, is_disorderly, steps }
    }
}

impl Schedule {
    pub(crate) fn skew_ms(&self) -> i64 {
        i64::from(self.is_disorderly) * self.lag * 300
    }

    fn switches(&self) -> Switches {
        let rules = [
            "category=secret",
            "category=secret",
            "inc_category=secret^ORsla_stage=1",
            "message=secret",
        ];
        Switches {
            hidden_rows: TABLES
                .map(String::from)
                .into_iter()
                .zip(rules.map(String::from))
                .collect(),
            skew_ms: self.skew_ms(),
            latency_ms: LATENCY_MS as u64,
            fault_rate: self.fault_rate,
            fault_delay_ms: 3_000,
            strips_count: self.seed.is_multiple_of(5),
            ..Switches::default()
        }
    }

    fn id(&self, number: u8) -> String {
        let hex = format!(
            "{:032x}",
            u128::from(self.seed ^ u64::from(number) | 1 << 63).wrapping_mul(u128::MAX / 1_009)
        );
        match number % 8 {
            0 if self.is_disorderly => hex.to_uppercase(),
            1 if self.is_disorderly => format!("glide.m^{number}"),
            _ => hex,
        }
    }

    fn write(&self, world: &World, number: u8, late: f64) {
        let allowed =
            i64::from(self.is_disorderly) * (1000 * (self.lag + self.overlap) - self.skew_ms());
        let (late, mut instance) = ((late.max(0.0) * allowed as f64) as i64, world.instance());
        let (id, fresh) = (self.id(number), instance.new_id());
        let category = if self.hidden >> number & 1 == 1 { "secret" } else { "open" };
        let [priority, state] = [number % 5, number % 3].map(|it| it.to_string());
        let cells = row([
            ("category", category),
            ("priority", &priority),
            ("state", &state),
            ("description", &fresh),
        ]);
        // A page full of hidden rows with one ID takes hundreds of requests, so a separate test
        // covers that case.
        let most = if category == "secret" { 1 } else { JOINED };
        for stage in ["0", "1", "2"].into_iter().take(usize::from(number) % (most + 1)) {
            instance.write(
                "task_sla",
                &format!("{number}-{stage}"),
                row([("task", &*id), ("stage", stage)]),
                0,
            );
        }
        instance.write("incident", &id, cells.clone(), late);
        instance.write("problem", &id, cells, late);
        if number.is_multiple_of(4) {
            instance.write("syslog", &fresh, row([("message", category)]), late);
        }
    }

    /// Runs this scenario against a source with the additional settings `keys`. Then disables
    /// faults and waits until the source has caught up.
    pub(crate) async fn play(&self, world: &World, keys: &str) -> Source {
        let Self { page, overlap, lag, permits, .. } = self;
        let login = if self.seed.is_multiple_of(2) { OAUTH } else { "" };
        let keys = format!(
            "{ALIASES}; {login}; snow.source.batch.size={page}; snow.source.overlap.seconds={overlap}; \
             snow.source.safety.lag.seconds={lag}; snow.http.max.concurrent.requests={permits}; \
             snow.source.poll.interval.ms=700; snow.http.request.timeout.ms=2000; \
             snow.source.dedup.window.records=2; {keys}"
        );
        let mut source = Source::new(world, &keys);
        world.instance().switches = self.switches();
        source.start(1);
        for step in &self.steps {
            match *step {
                Step::Write { first, rows, late } => {
                    (first..first + rows).for_each(|it| self.write(world, it % 64, late))
                }
                Step::Wait(millis) => wait(millis).await,
                Step::Requests(count) => world.after_requests(count).await,
                Step::Crash { kept, stored, tasks } => {
                    source.crash(kept, stored).await;
                    source.start(tasks);
                }
            }
        }
        world.instance().switches.fault_rate = 0.0;
        rest(world, &source).await;
        source
    }
}

/// Waits until every table reports that it has read past the last possible write.
async fn rest(world: &World, source: &Source) {
    let end = highwater_servicenow_sim::literal(world.instance().now_ms() / 1000 + 6);
    let has_passed = |table: &&str| {
        let runs = source.runs(table);
        let errors = runs.iter().filter_map(|run| run.error.as_ref());
        errors.for_each(|error| assert_eq!(error.code, "SNOW_UNAVAILABLE", "{error}"));
        runs.last().unwrap().activity.split_once("up to ").is_some_and(|(_, time)| *time >= *end)
    };
    for _ in 0..1_000 {
        wait(5_000).await;
        if TABLES.iter().all(has_passed) {
            return wait(1_000).await;
        }
    }
    panic!("the source never catches up");
}

/// Returns true if the source must deliver `row`, because no access rule hides it and it matches
/// the table's query. The check does not use the simulator's own query code.
pub(crate) fn is_owed(table: &str, row: &Row) -> bool {
    let is =
        |column: &str, values: &[&str]| row.get(column).is_some_and(|it| values.contains(&&**it));
    let matches = table != "problem" || is("priority", &["0", "1"]) || is("state", &["2"]);
    matches && !is("sla_stage", &["1"]) && row.values().all(|value| &**value != "secret")
}
