"""A table with each kind of partition, whose rows move between them."""

TABLE = """CREATE TABLE sales (id int PRIMARY KEY, at timestamp, day date, region text, n int);
    INSERT INTO sales SELECT n, '1969-12-31 12:00'::timestamp + n % 3 * interval '1 day',
        '2024-01-31'::date + n % 2, (ARRAY['eu', 'ü/s'])[n % 3], n FROM generate_series(1, 120) n"""
SETTINGS = [
    "--sink-set=iceberg.table.public.sales.partition.by=day(at), month(day), region, bucket(2, id)",
    "--sink-set=iceberg.table.public.sales.sort.by=n desc",
    "--sink-set=iceberg.table.public.sales.properties=comment=sales",
]
CHANGES = """UPDATE sales SET region = 'eu', at = at + interval '2 days' WHERE id < 5;
    UPDATE sales SET id = 500, day = NULL WHERE id = 9; DELETE FROM sales WHERE id IN (20, 21)"""
# The first two make the source read the table again. The sink converts the values of the key itself.
RETYPES = ["at TYPE timestamptz", "region TYPE int USING length(region)", "id TYPE numeric(20)"]
RETYPED_FILTERS = ["region = 3", "region IS NULL", "day >= '2024-02-01'", "at < '1970-01-01T00:00:00+00:00'", "id = 50"]
FILTERS = ["region = 'ü/s'", "region IS NULL", "day >= '2024-02-01'", "at < '1970-01-01T00:00:00'", "id = 500"]
