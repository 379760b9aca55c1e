// Follows the link "Continue the search" piece by piece, and appends what each piece finds.

const PIECE_TIMEOUT_MS = 60_000;
/** The search waits for the visitor after this many entries, so that the page stays usable. */
const ENTRIES_PER_RUN = 500;

/** @type {XMLHttpRequest | undefined} */
let runningPiece;

/** @param {string} id */
const historyPart = (id) => document.getElementById(id);

/**
 * Shows the control that fits the search's state, and keeps the focus on a control that is visible.
 * @param {string} text
 */
function showSearchState(text) {
  const [cancel, next] = [historyPart("cancel-search"), historyPart("continue-search")];
  const hadFocus = [cancel, next].some((control) => control === document.activeElement);
  historyPart("search-state")?.replaceChildren(text);
  if (cancel) cancel.hidden = !runningPiece;
  if (next) next.hidden = Boolean(runningPiece) || !next.hasAttribute("href");
  if (hadFocus) [cancel, next, historyPart("history")].find((part) => part && !part.hidden)?.focus();
}

/** @param {string} reason */
function stopSearch(reason) {
  runningPiece?.abort();
  runningPiece = undefined;
  showSearchState(reason);
}

/**
 * Returns why a response has no piece of the search.
 * @param {Document | null} page
 */
function searchFailure(page) {
  if (!page) return "the server does not answer";
  if (page.body.dataset.section === "login") return "your session has ended";
  return page.querySelector("#search-failure p, #failure")?.textContent ?? "the server reported an error";
}

/** @param {number} room The number of entries after which the search waits for the visitor. */
function searchNextPiece(room) {
  const next = historyPart("continue-search");
  const address = next?.getAttribute("href");
  if (!next || !address) return stopSearch("Finished.");
  if (room <= 0) return stopSearch(`Paused after ${historyPart("entries")?.childElementCount} entries.`);
  const request = new XMLHttpRequest();
  runningPiece = request;
  request.open("GET", address);
  request.responseType = "document";
  request.timeout = PIECE_TIMEOUT_MS;
  request.onerror = () => stopSearch(`Stopped: ${searchFailure(null)}.`);
  request.ontimeout = request.onerror;
  request.onload = () => {
    const page = request.responseXML;
    const searched = page?.getElementById("searched");
    if (!page || !searched) return stopSearch(`Stopped: ${searchFailure(page)}.`);
    const entries = [...(page.getElementById("entries")?.children ?? [])];
    const following = page.getElementById("continue-search")?.getAttribute("href");
    historyPart("entries")?.append(...entries);
    historyPart("searched")?.replaceWith(searched);
    if (following) next.setAttribute("href", following);
    else next.removeAttribute("href");
    searchNextPiece(room - entries.length);
  };
  request.send();
}

function runSearch() {
  searchNextPiece(ENTRIES_PER_RUN);
  showSearchState("Searching…");
}

historyPart("cancel-search")?.addEventListener("click", () => stopSearch("Cancelled."));
historyPart("continue-search")?.addEventListener("click", (event) => {
  event.preventDefault();
  runSearch();
});
if (historyPart("continue-search")) runSearch();
