-- The demo's shop. Three tables are captured. The table `numbers` has the column n, with the id of each order.

CREATE TABLE customers (
    id int PRIMARY KEY,
    name varchar(100) NOT NULL,
    email varchar(80),
    balance decimal(12, 2) NOT NULL DEFAULT 0,
    active boolean NOT NULL DEFAULT true,
    note mediumtext,
    joined datetime(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)
);

CREATE TABLE orders (
    id bigint PRIMARY KEY,
    customer_id int NOT NULL,
    status varchar(100) NOT NULL,
    total decimal(20, 3) NOT NULL,
    rating double,
    tags set('a', 'b c', 'ü'),
    doc json,
    placed date
);

CREATE TABLE order_lines (
    order_id bigint,
    line int,
    product varchar(100) NOT NULL,
    quantity smallint NOT NULL,
    price decimal(10, 2),
    PRIMARY KEY (order_id, line)
);

-- Each transaction of the workload ends with a row here, which has its number of changes.
CREATE TABLE ledger (writer int, n int, events int NOT NULL, PRIMARY KEY (writer, n));

-- Triggers copy each change to this table. Its database is not in the binary log, so that a statement on many
-- rows is still logged as one event.
CREATE DATABASE witness;
CREATE TABLE witness.audit (
    id bigint AUTO_INCREMENT PRIMARY KEY,
    writer int,
    n int,
    table_name varchar(64) NOT NULL,
    op varchar(6) NOT NULL,
    old_row mediumtext NOT NULL,
    new_row mediumtext NOT NULL
);

BEGIN;
INSERT INTO customers
SELECT n, CONCAT('Customer ', n, ' Zoë'), IF(n % 7 > 0, CONCAT('c', n, '@example.org'), NULL), n * 1.25, n % 11 > 0,
    CASE WHEN n % 20 = 0 THEN REPEAT(SHA2(n, 256), 75) WHEN n % 3 = 0 THEN '' END,
    TIMESTAMP '2024-02-29 12:00:00.5' + INTERVAL n MINUTE
FROM numbers WHERE n <= @customers;

INSERT INTO orders
SELECT n, 1 + n % @customers, 'new', n / 8, IF(n % 4 > 0, n / 7e0, NULL), n % 8,
    IF(n % 25 = 0, JSON_OBJECT('big', REPEAT(SHA2(n, 256), 60)), NULL), DATE '2024-01-01' + INTERVAL n % 365 DAY
FROM numbers;

INSERT INTO order_lines
SELECT o.n, l.n, CONCAT('product ', (o.n * 31 + l.n) % 997), 1 + l.n % 9, IF(l.n % 10 > 0, (o.n + l.n) / 4, NULL)
FROM numbers o, numbers l WHERE l.n <= @lines_each ORDER BY o.n, l.n;
COMMIT;
