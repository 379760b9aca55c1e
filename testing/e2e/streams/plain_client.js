// Prints a stream, with nothing encoded and no limit raised: plain_client.js URL PARAMETER DEFAULT LOGIN.
const { readFileSync } = require("node:fs");
const { runInNewContext } = require("node:vm");
const Socket = require("ws");

const [url, parameter, usual, login] = process.argv.slice(2);
const told = (name) => process.env[`ASYNCAPI_WS_${name}`];
const file = (name) => readFileSync(told(name));
const tls = url.startsWith("wss") && { ca: file("CA_CERT"), cert: file("CLIENT_CERT"), key: file("CLIENT_KEY") };
const basic = login === "basic" && { auth: `${told("CLIENT_USERNAME")}:${told("CLIENT_PASSWORD")}` };

process.stdin.once("data", (line) => {
  new Socket(`${url}?${parameter}=${String(line).trim() || usual}`, { ...tls, ...basic })
    // Generated clients take a message for JavaScript, not for JSON.
    .on("message", (text) => runInNewContext(String(text)).forEach((record) => console.log(record)))
    .on("close", () => process.exit(1));
});
