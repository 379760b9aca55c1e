"""Evaluates the Prometheus rules with `promtool test rules`. Debian's package `prometheus` has promtool."""

# suite: full static needs=promtool

import json
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from testing.support.paths import REPOSITORY

RULES = REPOSITORY / "packaging/prometheus/alerts.yaml"

# A series has a sample for each minute, and the alerts are read at minute 90.
ZERO, ONE, RISING = "0x90", "1x90", "0+1x90"
ENDED, BEGUN = "1x30 stale", "_x32 1x58"
LONG_AGO = "0x10 1x80"

# One healthy server. Each case replaces or adds series.
HEALTHY = {
    "up": ONE,
    'highwater_connector_wanted{connector="shop"}': ONE,
    'highwater_connector_running{connector="shop",task="0"}': ONE,
    "highwater_connector_slots_left_behind": ZERO,
    'highwater_task_failures_total{connector="shop"}': LONG_AGO,
    'highwater_task_lag_seconds{connector="shop"}': "299x90",
    'highwater_source_stale_tables{connector="shop"}': ZERO,
    'highwater_source_records_skipped_total{connector="shop"}': LONG_AGO,
    'highwater_audit_tables{connector="shop",state="matched"}': ONE,
    'highwater_audit_tables{connector="shop",state="different"}': ZERO,
    'highwater_audit_stalled{connector="shop"}': ZERO,
    'highwater_sink_stalled_seconds{connector="shop"}': "120x90",
    'highwater_sink_lag_records{connector="shop"}': ONE,
    'highwater_sink_moves_total{connector="shop"}': LONG_AGO,
    'highwater_sink_records_skipped_total{connector="shop"}': LONG_AGO,
    'highwater_sink_lost_records{connector="shop"}': ZERO,
    'highwater_sink_staleness_seconds{connector="shop"}': "900x90",
    'highwater_sink_retention_left_seconds{connector="shop"}': "21600x90",
    'highwater_source_purge_left_seconds{connector="shop"}': "21600x90",
    'highwater_source_retained_bytes{connector="shop"}': "50x90",
    'highwater_source_staleness_seconds{connector="shop"}': "900x90",
    'highwater_stream_lag_seconds{stream="app"}': "900x90",
    "highwater_log_full": ZERO,
    "highwater_log_held_bytes": "90x90",
    "highwater_log_limit_bytes": "100x90",
    "highwater_log_volume_free_bytes": "10x90",
    "highwater_log_volume_size_bytes": "100x90",
    "highwater_log_holds_broken_total": LONG_AGO,
    'highwater_log_partitions{state="online"}': ONE,
    'highwater_stream_retention_used_ratio{stream="app"}': "0.5x90",
    'highwater_stream_sessions{stream="app"}': ONE,
    'highwater_stream_refusals_total{code="other"}': RISING,
    "highwater_kafka_connections_refused_total": LONG_AGO,
    "highwater_users_reload_failed": ZERO,
    "highwater_kafka_tls_reload_failed": ZERO,
    "highwater_http_tls_reload_failed": ZERO,
    "highwater_kafka_tls_certificate_end_time_seconds": f"{15 * 86400}x90",
    "highwater_http_tls_certificate_end_time_seconds": f"{15 * 86400}x90",
    'highwater_http_logins_total{outcome="done"}': "0+100x90",
    'highwater_http_logins_total{outcome="failed"}': RISING,
    'highwater_kafka_client_connects_total{outcome="lost"}': RISING,
}
WANTED = 'highwater_connector_wanted{connector="shop"}'
RUNNING = 'highwater_connector_running{connector="shop",task="0"}'
LAG = 'highwater_task_lag_seconds{connector="shop"}'
STALENESS = 'highwater_sink_staleness_seconds{connector="shop"}'
WAL_LIMIT = 'highwater_source_retained_limit_bytes{connector="shop"}'

# The only alert that fires, and the series that differ from HEALTHY.
FIRING = [
    ("Down", {"up": ZERO, WANTED: ENDED}),
    ("Absent", {"up": ENDED, WANTED: ENDED}),
    ("PipelineNeedsAttention", {'highwater_pipeline_condition{pipeline="shop",needs_attention="true"}': ONE}),
    ("ConnectorStands", {RUNNING: ZERO}),
    ("ConnectorVanished", {WANTED: ENDED, RUNNING: ENDED}),
    ("SlotLeftBehind", {"highwater_connector_slots_left_behind": ONE}),
    ("TaskFails", {'highwater_task_failures_total{connector="shop"}': "0x85 1x5"}),
    ("TableStale", {'highwater_source_stale_tables{connector="shop"}': ONE}),
    ("CopyDiffers", {'highwater_audit_tables{connector="shop",state="different"}': ONE}),
    ("AuditStalled", {'highwater_audit_stalled{connector="shop"}': ONE}),
    ("SinkStalled", {'highwater_sink_stalled_seconds{connector="shop"}': "121x90"}),
    ("SinkBehind", {LAG: "301x90"}),
    ("SinkPositionGone", {'highwater_sink_moves_total{connector="shop"}': RISING}),
    ("RecordsLeftOut", {'highwater_source_records_skipped_total{connector="shop"}': RISING}),
    ("RecordsLeftOut", {'highwater_sink_records_skipped_total{connector="shop"}': RISING}),
    ("SinkLostRecords", {'highwater_sink_lost_records{connector="shop"}': ONE}),
    ("CopyStale", {STALENESS: "901x90"}),
    # The server restarts.
    ("CopyStale", {STALENESS: "901x85 stale _ 901x2"}),
    ("SinkLostRecords", {'highwater_sink_lost_records{connector="shop"}': "1x87 stale _ 1"}),
    ("CopyStale", {'highwater_sink_staleness_seconds{connector="shop",instance="b"}': "901x90"}),
    ("SinkNearRetention", {'highwater_sink_retention_left_seconds{connector="shop"}': "21599x90"}),
    ("SourceStale", {'highwater_source_staleness_seconds{connector="shop"}': "901x90"}),
    ("StreamBehind", {'highwater_stream_lag_seconds{stream="app"}': "901x90"}),
    ("SourceSilent", {'highwater_source_silent_seconds{connector="shop"}': "121x90"}),
    ("SourceNearPurge", {'highwater_source_purge_left_seconds{connector="shop"}': "21599x90"}),
    ("WalRetained", {WAL_LIMIT: "99x90"}),
    ("WalRetained", {'highwater_source_retained_bytes{connector="shop"}': f"{11 << 30}x90"}),
    ("LogFull", {"highwater_log_full": ONE}),
    ("LogNearLimit", {"highwater_log_held_bytes": "91x90"}),
    ("DiskShort", {"highwater_log_volume_free_bytes": "9x90"}),
    ("RetentionHoldBroken", {"highwater_log_holds_broken_total": RISING}),
    ("PartitionOffline", {'highwater_log_partitions{state="poisoned"}': ONE}),
    ("StreamNearRetention", {'highwater_stream_retention_used_ratio{stream="app"}': "0.6x90"}),
    ("StreamUnread", {'highwater_stream_sessions{stream="app"}': ZERO}),
    ("StreamRefused", {'highwater_stream_refusals_total{code="position_gone"}': RISING}),
    ("StreamRefused", {'highwater_stream_refusals_total{code="history_changed"}': RISING}),
    ("KafkaConnectionsRefused", {"highwater_kafka_connections_refused_total": RISING}),
    ("UsersOrCertificateStale", {"highwater_users_reload_failed": ONE}),
    ("UsersOrCertificateStale", {"highwater_kafka_tls_reload_failed": ONE}),
    ("UsersOrCertificateStale", {"highwater_http_tls_reload_failed": ONE}),
    ("CertificateEnds", {"highwater_kafka_tls_certificate_end_time_seconds": f"{13 * 86400}x90"}),
    ("CertificateEnds", {"highwater_http_tls_certificate_end_time_seconds": f"{13 * 86400}x90"}),
    ("LoginsGuessed", {'highwater_http_logins_total{outcome="failed"}': "0+3x90"}),
    ("KafkaDeniesUs", {'highwater_kafka_client_connects_total{outcome="denied"}': RISING}),
]

QUIET = {
    "a healthy server": {},
    "a paused pipeline": {'highwater_pipeline_condition{condition="paused",needs_attention="false"}': ONE},
    "a paused connector": {WANTED: ZERO, RUNNING: ZERO, STALENESS: "901x90"},
    "a slot within half of its limit": {WAL_LIMIT: "100x90"},
    "a current source whose database keeps one hour": {
        'highwater_source_purge_left_seconds{connector="shop"}': "3570x90",
        'highwater_source_staleness_seconds{connector="shop"}': "30x90",
    },
    "a short restart": {RUNNING: "1x87 0x2"},
    "a connector that moved": {WANTED: ENDED, 'highwater_connector_wanted{connector="shop",instance="b"}': BEGUN},
    "a sink that has every record": {LAG: "301x90", 'highwater_sink_lag_records{connector="shop"}': ZERO},
    "a log without a limit": {"highwater_log_limit_bytes": ZERO},
    "a stream that is read on one server": {'highwater_stream_sessions{stream="app",instance="b"}': ZERO},
}


def scraped(series: str) -> str:
    """Adds the labels that Prometheus adds."""
    name, _, labels = series.removesuffix("}").partition("{")
    instance = "" if "instance=" in labels else 'instance="a",'
    return f'{name}{{job="highwater",{instance}{labels}}}'


def case(name: str, changes: dict[str, str], alerts: list[str]) -> dict:
    """Returns a promtool test in which exactly these alerts fire."""
    series = [{"series": scraped(series), "values": values} for series, values in (HEALTHY | changes).items()]
    expected = [{"labels": f'{{alertname="Highwater{alert}"}}', "value": 1} for alert in alerts]
    query = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "90m", "exp_samples": expected}
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [query]}


class Alerts(unittest.TestCase):
    def promtool(self, *arguments: str | Path) -> None:
        done = subprocess.run(["promtool", *arguments], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def evaluate(self, cases: list[dict]) -> None:
        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "tests.yaml")
        file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": cases}))
        self.promtool("test", "rules", file)

    def test_the_rules_are_valid(self) -> None:
        self.promtool("check", "rules", RULES)

    def test_each_fault_fires_its_alert_and_no_other(self) -> None:
        self.assertCountEqual(re.findall(r"alert: Highwater(\w+)", RULES.read_text()), {alert for alert, _ in FIRING})
        self.evaluate([case(alert, changes, [alert]) for alert, changes in FIRING])

    def test_normal_operation_fires_nothing(self) -> None:
        self.evaluate([case(name, changes, []) for name, changes in QUIET.items()])

    def test_the_metrics_and_error_codes_exist(self) -> None:
        rules, reference = RULES.read_text(), REPOSITORY / "docs/reference"
        metrics = set(re.findall(r"^\| `(\w+)`", (reference / "metrics.md").read_text(), re.MULTILINE))
        self.assertEqual(set(re.findall(r"highwater_\w+", rules)) - metrics, set())
        codes = {page.stem for page in reference.glob("errors/*.md")}
        self.assertEqual(set(re.findall(r"code: (\w+)", rules)) - codes, set())
