// node-oracledb in thin mode against the double; `drivers.py` starts it.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const oracledb = require("oracledb");

const { RELEASE, PORT, TLS_PORT, REDIRECT_PORT } = process.env;
const bySid = (sid) => `(DESCRIPTION=(ADDRESS=(PROTOCOL=tcp)(HOST=127.0.0.1)(PORT=${PORT}))(CONNECT_DATA=(SID=${sid})))`;
oracledb.fetchAsString = [oracledb.NUMBER, oracledb.CLOB, oracledb.NCLOB];
oracledb.fetchAsBuffer = [oracledb.BLOB];

function connect(connectString = `127.0.0.1:${PORT}/orcl`, password = "secret") {
  return oracledb.getConnection({ user: "c##cdc", password, connectString });
}

/** A test with a session, which must still work afterwards. */
function connected(name, body, connectString) {
  test(name, async () => {
    const connection = await connect(connectString);
    const rows = async (sql, ...binds) => (await connection.execute(sql, binds)).rows;
    try {
      await body(rows, connection);
      assert.deepEqual(await rows("select * from late"), [["1"]]);
    } finally {
      await connection.close();
    }
  });
}

const hasRelease = (_, connection) => assert.equal(connection.oracleServerVersionString.split(".")[0], RELEASE);
const withNulls = (row) => [row, row, row.map(() => null)];

connected("by service", hasRelease);
connected("by SID", hasRelease, bySid("ORCL"));
connected("redirected", hasRelease, `127.0.0.1:${REDIRECT_PORT}/orcl`);
connected("over TLS", hasRelease, `tcps://localhost:${TLS_PORT}/orcl`);

test("wrong password", () => assert.rejects(connect(undefined, "Secret"), /ORA-01017/));
test("unknown service", () => assert.rejects(connect(`127.0.0.1:${PORT}/XE`), /NJS-518/));
test("unknown SID", () => assert.rejects(connect(bySid("XE")), /NJS-519/));

connected("every type", async (rows) => {
  const row = [
    "-1234567890123456789012345678.0123456789", "grüß 🌊", "水位 🌊", "long",
    new Date("2024-02-29T23:59:58Z"), new Date("2024-02-29T23:59:58.123Z"), new Date("2024-02-29T23:59:58.123-05:00"),
    Buffer.from([0, 1, 255]), "1.5", "-0.1", new oracledb.IntervalYM({ years: -1, months: -2 }),
    new oracledb.IntervalDS({ days: 1, hours: 2, minutes: 3, seconds: 4, fseconds: 500_000_000 }), "AAAR3sAAEAAAACXAA/",
  ];
  assert.deepEqual(await rows("select * from every_type"), withNulls(row));
});

connected("binds, and running again", async (rows) => {
  const others = ["ü", new Date("1999-12-31T01:02:03.004Z"), Buffer.from([7]), null];
  for (const number of [-1.00123, 2 ** 40, 0]) {
    assert.deepEqual(await rows("select :1, :2, :3, :4, :5 from dual", number, ...others), [[`${number}`, ...others]]);
  }
});

connected("long request", async (rows) => {
  const binds = ["x".repeat(50_000), "short"];
  assert.deepEqual(await rows("select :1, :2 from dual" + " ".repeat(200_000), ...binds), [binds]);
});

connected("many rows", async (rows) => {
  const expected = Array.from({ length: 5000 }, (_, n) => [`${n}`, `group ${Math.floor(n / 7)}`]);
  assert.deepEqual(await rows("select * from series"), expected);
});

connected("LOBs", async (rows) => {
  const expected = withNulls(["1", "ä🌊".repeat(50_000), "水🌊".repeat(1000), Buffer.alloc(70_000, 29)]);
  assert.deepEqual(await rows("select * from lobs"), expected);
  assert.deepEqual(await rows("select * from lobs"), expected);
});

connected("block", async (rows) => {
  for (const [number, name] of [[1, "one"], [2, "two"], [3, "a longer one"]]) {
    await rows("begin remember(:1, :2); end;", number, name);
    assert.deepEqual(await rows("select * from remembered"), [[`${number}`, name]]);
  }
});

connected("piggybacks", async (_, connection) => {
  Object.assign(connection, { module: "module", currentSchema: "SHOP" });
  await connection.ping();
  await connection.commit();
});

connected("errors", async (rows) => {
  await assert.rejects(rows("select * from nowhere"), /ORA-00942: table or view does not exist/);
  await assert.rejects(rows("select * from too_old"), /ORA-01555/);
});

connected("time-out", async (rows, connection) => {
  connection.callTimeout = 100;
  await assert.rejects(rows("select * from slow"), /NJS-123/);
  connection.callTimeout = 0;
});

test("cut", async () => {
  const connection = await connect();
  await assert.rejects(connection.execute("select * from cut"), /NJS-500/);
});
