// validate.js FOLDER...: each folder has the AsyncAPI document of a stream and the messages that it sent, one a line.
// AsyncAPI's own parser reads the document; each message must fit it, and each row the JSON Schema that came before it.
const assert = require("assert");
const fs = require("fs");
const Ajv = require("ajv");
const { Parser } = require("@asyncapi/parser");

const ROWS = ["INSERT", "UPDATE", "DELETE"];
const compile = (schema) => new Ajv({ strict: false, validateFormats: false }).compile(schema);

function holds(fits, value) {
  if (!fits(value)) assert.fail(`${JSON.stringify(value).slice(0, 2000)}: ${JSON.stringify(fits.errors)}`);
}

async function validate(folder) {
  const { document, diagnostics } = await new Parser().parse(fs.readFileSync(`${folder}/asyncapi.yaml`, "utf8"));
  assert.deepStrictEqual(diagnostics.filter((said) => said.severity <= 1), [], "errors and warnings");
  const fits = compile(document.channels().all()[0].messages().all()[0].payload().json());
  const tables = new Map();
  let [rows, chunks] = [0, ""];
  for (const message of fs.readFileSync(`${folder}/messages.jsonl`, "utf8").split("\n").map((line) => JSON.parse(line))) {
    holds(fits, message);
    for (let item of message) {
      if (item.op_type === "CHUNK") {
        chunks += item.text;
        if (item.last) [item, chunks] = [JSON.parse(chunks), ""];
      }
      const record = item.specversion ? item.data : item;
      const { id, $schema, ...schema } = record;
      if ($schema) tables.set(record.title, compile(schema));
      if (!ROWS.includes(record.op_type)) continue;
      holds(tables.get(record.qual_table), record);
      delete record.pos;
      assert(!fits([item]), "the document takes a row without its position");
      rows += 1;
    }
  }
  assert(rows > 0, "no row came");
  console.log(`ok: ${document.info().title()}, ${rows} rows`);
}

Promise.all(process.argv.slice(2).map(validate));
