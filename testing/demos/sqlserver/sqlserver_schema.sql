-- The demo's shop. Three tables are captured. @customers, @orders and @lines_each give their sizes.

CREATE TABLE customers (
    id int PRIMARY KEY,
    name nvarchar(100) NOT NULL,
    email nvarchar(80),
    balance money NOT NULL DEFAULT 0,
    active bit NOT NULL DEFAULT 1,
    note nvarchar(max),
    joined datetime2(7) NOT NULL DEFAULT SYSUTCDATETIME()
);

CREATE TABLE orders (
    id bigint PRIMARY KEY,
    customer_id int NOT NULL,
    status nvarchar(100) NOT NULL,
    total decimal(20, 3) NOT NULL,
    rating float,
    tags varchar(20),
    doc varchar(max),
    placed date
);

CREATE TABLE order_lines (
    order_id bigint,
    line int,
    product nvarchar(100) NOT NULL,
    quantity smallint NOT NULL,
    price decimal(10, 2),
    PRIMARY KEY (order_id, line)
);

-- Each transaction of the workload ends with a row here, which has its number of changes.
CREATE TABLE ledger (writer int, n int, events int NOT NULL, PRIMARY KEY (writer, n));

INSERT INTO customers
SELECT value, N'Zoë ' + CAST(value AS nvarchar), CASE WHEN value % 7 > 0 THEN N'c@example.org' END, value * 1.25,
    value % 11, CASE WHEN value % 20 = 0 THEN REPLICATE(N'note ', 700) WHEN value % 3 = 0 THEN N'' END,
    '2024-02-29 12:00:00.1234567'
FROM GENERATE_SERIES(1, @customers);

INSERT INTO orders
SELECT value, 1 + value % @customers, N'new', value * 0.125, CASE WHEN value % 4 > 0 THEN value / 7e0 END, 'a,ü',
    CASE WHEN value % 25 = 0 THEN REPLICATE('big ', 1000) END, '2024-01-01'
FROM GENERATE_SERIES(1, @orders);

INSERT INTO order_lines
SELECT o.value, l.value, N'product', l.value, 1.25
FROM GENERATE_SERIES(1, @orders) AS o CROSS JOIN GENERATE_SERIES(1, @lines_each) AS l ORDER BY o.value, l.value;
