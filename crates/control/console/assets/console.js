// Refreshes the server-rendered pages in place. Every page also works without this script.

const TIMEOUT_MS = 10_000;
const SLOW_TIMEOUT_MS = 150_000;
const ANNOUNCE_EVERY_MS = 5_000;
const THEME_KEY = "highwater-theme";

const root = document.documentElement;
let isFrozen = false;
let announcedAt = 0;

// This runs before the first paint, so that the other theme never flashes.
try {
  root.dataset.theme = localStorage.getItem(THEME_KEY) ?? "";
} catch {
  // Storage is disabled, so the system's theme applies.
}

/** @param {string} id */
const byId = (id) => document.getElementById(id);

/** @param {string} text */
function announce(text) {
  byId("announcer")?.replaceChildren(text);
  announcedAt = Date.now();
}

/**
 * Requests a page. Unlike fetch, XMLHttpRequest can parse HTML where Trusted Types are enforced.
 * @param {string} url
 * @param {number} timeout
 * @param {URLSearchParams} [form]
 * @returns {Promise<XMLHttpRequest>}
 */
function load(url, timeout, form) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open(form ? "POST" : "GET", url);
    request.responseType = "document";
    request.timeout = timeout;
    // The server may answer a refresh with what it has just rendered for another visitor.
    if (!form) request.setRequestHeader("Highwater-Refresh", "true");
    request.onloadend = () => resolve(request);
    request.send(form);
  });
}

/**
 * Makes `old` look like `fresh`. Unchanged nodes stay, and with them the focus and the selection.
 * @param {Node} old
 * @param {Node} fresh
 */
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  for (const { name } of [...old.attributes]) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (name !== "open" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  /** @param {Node} node */
  const key = (node) => (node instanceof Element ? node.id : "");
  const keyed = new Map([...old.children].map((child) => [child.id, child]));
  let next = old.firstChild;
  for (const child of [...fresh.childNodes]) {
    const isAlike = next && !key(next) && next.nodeName === child.nodeName;
    const match = key(child) ? keyed.get(key(child)) : isAlike ? next : null;
    if (next && match === next) next = next.nextSibling;
    else old.insertBefore(match ?? child, next);
    if (match) morph(match, child);
  }
  while (next) {
    const surplus = next;
    next = next.nextSibling;
    surplus.remove();
  }
}

/** @param {Document} page */
function update(page) {
  const focused = document.activeElement;
  for (const region of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(region.id);
    if (fresh) morph(region, fresh);
  }
  // A restart of the server changes the token.
  for (const input of document.getElementsByName("csrf")) input.setAttribute("value", page.body.dataset.csrf ?? "");
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * Returns why a response cannot replace the page, or "" if it can.
 * @param {XMLHttpRequest} request
 */
function problem({ status, responseXML: page }) {
  if (!page) return "The server does not answer.";
  if (page.body.dataset.section === "login") return "Your session has ended. Reload the page to log in.";
  return status === 200 ? "" : `The server reports: ${page.getElementById("failure")?.textContent ?? status}.`;
}

function showTailState() {
  const [label, isStale] = [byId("tail-state"), root.classList.contains("is-stale")];
  const text = isFrozen ? "Frozen." : isStale ? "Not live." : "Live.";
  if (label && label.textContent !== text) label.textContent = text;
}

/**
 * @param {string} reason
 * @param {Date} lastAnswer
 */
function showStale(reason, lastAnswer) {
  const banner = byId("stale");
  const text = reason && `${reason} This page shows the state at ${lastAnswer.toISOString().slice(11, 19)} UTC.`;
  root.classList.toggle("is-stale", Boolean(reason));
  showTailState();
  // Screen readers repeat an alert each time that it is written.
  if (!banner || banner.textContent === text) return;
  banner.hidden = !reason;
  banner.textContent = text;
}

/** Counts the records that the live tail has shown, because a fast topic outruns it. */
function tailCounter() {
  const position = () => byId("records")?.dataset.end;
  const first = BigInt(position() ?? 0);
  let [last, shown] = [first, 0];
  return () => {
    const end = BigInt(position() ?? 0);
    if (end <= last) return;
    const rows = [...document.querySelectorAll("#records [data-offset]")];
    shown += rows.filter((row) => BigInt(row.getAttribute("data-offset") ?? 0) >= last).length;
    last = end;
    const [part, all] = [shown, end - first].map((number) => number.toLocaleString("en"));
    byId("tail-count")?.replaceChildren(`Showed ${part} of ${all} new offsets.`);
  };
}

/** @param {string} source */
async function keepRefreshing(source) {
  const headline = () => document.querySelector("[data-headline]")?.getAttribute("data-headline") ?? "";
  const countTail = tailCounter();
  let [lastAnswer, announced] = [new Date(), headline()];
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 2_000));
    if (document.hidden || isFrozen) continue;
    const request = await load(source, TIMEOUT_MS);
    const reason = problem(request);
    if (document.body.dataset.section === "unavailable") {
      if (!reason) location.reload();
      continue;
    }
    showStale(reason, lastAnswer);
    if (reason || isFrozen || !request.responseXML) continue;
    lastAnswer = new Date();
    update(request.responseXML);
    countTail();
    if (headline() !== announced && Date.now() - announcedAt >= ANNOUNCE_EVERY_MS) {
      announced = headline();
      announce(announced);
    }
  }
}

/**
 * Loads the slow part of a page into `#result`. A form keeps its passwords, which the server never sends back.
 * @param {string} url
 * @param {URLSearchParams} [form]
 */
async function loadResult(url, form) {
  const [result, busy] = [byId("result"), byId("busy")];
  if (!result || !busy || result.ariaBusy === "true") return;
  [result.ariaBusy, busy.hidden] = ["true", false];
  result.replaceChildren();
  announce(busy.textContent ?? "");
  const request = await load(url, SLOW_TIMEOUT_MS, form);
  [result.ariaBusy, busy.hidden] = ["false", true];
  const page = request.responseXML;
  if (page?.body.dataset.section === "connectors") return location.assign(request.responseURL);
  if (page?.body.dataset.csrf) update(page);
  const outcome = page ? " The connector was not created." : " The connector may or may not have been created.";
  const note = form && (!page || page.body.dataset.section === "login") ? outcome : "";
  result.replaceChildren(...(page?.getElementById("result")?.childNodes ?? [problem(request) + note]));
  if (form) result.focus();
  else announce("The checks have finished.");
}

/** @param {boolean} frozen */
function freeze(frozen) {
  const button = byId("freeze");
  if (!button) return;
  isFrozen = frozen;
  button.textContent = frozen ? "Release" : "Freeze";
  showTailState();
}

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  root.dataset.theme = (root.dataset.theme || system) === "dark" ? "light" : "dark";
  try {
    localStorage.setItem(THEME_KEY, root.dataset.theme);
  } catch {
    // The choice then lasts only for this page.
  }
}

/** @param {Element} button */
async function copy(button) {
  const sample = button.previousElementSibling;
  if (!sample) return;
  try {
    await navigator.clipboard.writeText(sample.textContent ?? "");
    button.textContent = "Copied";
  } catch {
    // Browsers offer the clipboard only over TLS or on loopback.
    getSelection()?.selectAllChildren(sample);
    button.textContent = "Selected";
  }
  announce(button.textContent);
  setTimeout(() => button.replaceChildren("Copy"), 2_000);
}

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof Element)) return;
  if (target.id === "theme") switchTheme();
  else if (target.id === "freeze") freeze(!isFrozen);
  else if (target.matches(".copy button")) void copy(target);
  // An open record would otherwise scroll away.
  else if (target.closest(".record summary")) freeze(true);
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement && "checked" in form.dataset)) return;
  event.preventDefault();
  const fields = [...new FormData(form, event.submitter)].map(([name, value]) => [name, String(value)]);
  void loadResult(form.getAttribute("action") ?? "", new URLSearchParams(fields));
});

document.addEventListener("DOMContentLoaded", () => {
  root.classList.add("has-script");
  const { source } = document.body.dataset;
  if (source && document.querySelector("[data-live]")) void keepRefreshing(source);
  const slow = byId("result")?.dataset.source;
  if (slow) void loadResult(slow);
});
