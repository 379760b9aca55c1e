// Uses the double through tedious. tests/test_drivers.py describes the arguments and the output.
const { promisify } = require("node:util");
const { Connection, Request, TYPES } = require("tedious");

const [port, userName, password] = process.argv.slice(2);
const connection = new Connection({
  server: "localhost",
  authentication: { type: "default", options: { userName, password } },
  options: { port: Number(port), database: "db", trustServerCertificate: true, rowCollectionOnRequestCompletion: true },
});
const call = (method) => promisify(connection[method]).call(connection);

function query(sql, prepare = () => {}) {
  return new Promise((resolve, reject) => {
    const request = new Request(sql, (error, _count, rows) => (error ? reject(error) : resolve(rows)));
    prepare(request);
    connection.execSql(request);
  });
}

function text(value) {
  if (value instanceof Date) return value.toISOString();
  return Buffer.isBuffer(value) ? value.toString("hex") : String(value);
}

async function main() {
  await call("connect");
  await query("SELECT nothing FROM types").catch((error) => console.log(error.number));
  await query("SELECT 'hangs'", (request) => request.setTimeout(1000)).catch(() => console.log("cancelled"));
  for (const [id, end] of [[1, "rollbackTransaction"], [2, "commitTransaction"]]) {
    await call("beginTransaction");
    await query(`INSERT INTO written VALUES (${id})`);
    await call(end);
  }
  for (let id = 0; id < 4; id++) {
    const [row] = await query("SELECT * FROM types WHERE id = @id", (it) => it.addParameter("id", TYPES.Int, id));
    for (const { value } of row.slice(1)) console.log(value === null ? "null" : Buffer.from(text(value)).toString("hex"));
  }
  connection.close();
}

main();
