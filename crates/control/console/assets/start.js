// Conveniences of the guided start and of a pipeline's forms, which also work without this script.

/** @param {boolean} isBusy @param {string} text */
function showBusy(isBusy, text) {
  const banner = document.getElementById("busy");
  const form = banner?.closest("form");
  if (!banner || !form) return;
  form.ariaBusy = String(isBusy);
  banner.hidden = !text;
  banner.textContent = text;
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement && form.closest(".start"))) return;
  // A second request would replace the answer to the first, which may hold a new signing secret.
  if (form.ariaBusy === "true") event.preventDefault();
  else showBusy(true, event.submitter?.dataset.busy ?? "");
});

// The answer to a POST cannot be revisited, so the browser's history gets the address of its step.
const [draft, step] = ["draft", "step"].map((name) =>
  document.querySelector(`.start [name=${name}]`)?.getAttribute("value"),
);
const address = new URLSearchParams({ draft: draft ?? "done", step: step ?? "" });
if (draft !== "" && location.pathname === "/console/start") history.replaceState(null, "", `?${address}`);

// The browser's Back button can restore the page as it was left.
addEventListener("pageshow", () => showBusy(false, ""));

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLElement && target.dataset.tick)) return;
  for (const box of document.querySelectorAll("[data-table]")) {
    if (box instanceof HTMLInputElement) box.checked = target.dataset.tick === "all";
  }
});

document.addEventListener("change", ({ target }) => {
  const columns = target instanceof Element ? target.closest(".picker details") : null;
  columns?.querySelector("[data-count]")?.replaceChildren(String(columns.querySelectorAll(":checked").length));
});

// A success and a command describe the choices that were checked, not the ones on the page now.
document.addEventListener("input", () => {
  for (const outdated of document.querySelectorAll("#webhook-test.good, #command")) outdated.remove();
  const passed = document.querySelector("#result > .banner.good");
  if (!(passed instanceof HTMLElement)) return;
  // The banner keeps its height, so that the checkboxes below it do not move under the pointer.
  passed.style.minHeight = `${passed.offsetHeight}px`;
  passed.classList.replace("good", "note");
  passed.textContent = "The choices have changed since the check.";
});
