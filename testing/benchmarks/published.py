"""The results in docs/reference/benchmarks.md, against which a run is checked for regressions.

Each number is spelled as on that page. Rates and times are left out unless a peer of the same run divides them, because
they depend on the machine. A figure that is not listed here cannot fail a run.
"""

PUBLISHED: dict[str, dict[str, float]] = {
    "postgres": {
        "rate_of_pg_recvlogical": 64_500 / 59_500,
        "cpu_of_pg_recvlogical": 12.8 / 9.9,
        "rate_of_debezium": 64_500 / 16_400,
        "peak_mb": 76,
        "avro_cpu_of_debezium": 30.6 / 130.5,
        "avro_peak_mb": 68,
        "snapshot_rate_of_psql": 132_000 / 293_000,
        "median_latency_of_debezium": 3.4 / 11.2,
    },
    "mysql": {
        "rate_of_debezium": 143_800 / 17_300,
        "cpu_of_debezium": 9.9 / 130.8,
        "peak_mb": 83,
        "large_plain_peak_mb": 98,
        "large_compressed_peak_mb": 85,
    },
    "sqlserver": {"cpu_of_debezium": 22.5 / 84.9, "peak_mb": 78, "large_peak_mb": 69},
    "oracle": {
        "decoding_of_debezium": 24.0 / 4.6,
        "change_cpu_of_debezium_decoding": 31.1 / 24.0,
        "large_transaction_peak_mb": 69,
    },
    "sink": {
        "rate_of_debezium": 44_400 / 9_600,
        "rate_of_psql": 44_400 / 46_300,
        "peak_mb": 100,
        "shaped_cpu_of_plain": 1.66,
    },
    "replicate": {
        "move_of_pgloader": 2.8,
        "move_of_pipe": 0.73,
        "lake_of_pyarrow": 0.72,
        "move_at_ten_times": 8.6,
        "lake_at_ten_times": 8.4,
        "first_copy_of_native": 1.56,
        "own_copy_of_native": 1.40,
        "changes_of_native": 0.85,
        "orders_of_native": 0.88,
        "orders_target_cpu": 0.48,
        "pause_at_ten_times": 5.4 / 5.6,
        "trail_bytes_per_row": 98,
        "peak_mb": 177,
        "orders_peak_mb": 144,
        "move_peak_mb": 146,
        "lake_peak_mb": 165,
        "large_move_peak_mb": 148,
        "large_lake_peak_mb": 209,
    },
    "iceberg": {
        "rate_of_apache": 72_900 / 31_700,
        "cpu_of_apache": 13.3 / 28.5,
        "update_rate_of_inserts": 46_200 / 72_900,
        "update_cost_at_ten_times": 56.9 / 23.0,
        "scan_time_of_fresh": 1.4,
        "peak_mb": 230,
    },
    "kafka": {"rate_of_debezium": 1.6, "peak_mb": 111},
    "streams": {"tail_100_of_bare": 0.70, "kb_per_client_at_rest": 17},
    "log": {"memory_of_kafka": 30 / 329, "max_timestamp_long_of_short": 143 / 139, "max_timestamp_of_kafka": 143 / 274},
    "worker": {
        "rate_per_cpu_s_of_connect_at_least_once": 10.10 / 3.46,
        "rate_per_cpu_s_of_connect_exactly_once": 16.13 / 4.37,
        "memory_of_connect": 84 / 1_620,
        "exactly_once_of_at_least_once": 299_000 / 324_000,
    },
    "servicenow": {"idle_requests_an_hour": 720},
    "console": {"rate_ratio": 0.90, "console_cpu_percent": 2.4, "large_overviews_cpu_percent": 2.3},
}
