// Updates the preview of a stream's form while the visitor types. Without it, a button does the same.

const PAUSE_MS = 400;
const TIMEOUT_MS = 30_000;

/**
 * Submits the form for a preview. Unlike fetch, XMLHttpRequest can parse HTML where Trusted Types are enforced.
 * @param {HTMLFormElement} form
 * @returns {Promise<Document | null>}
 */
function submit(form) {
  const fields = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  fields.set("action", "preview");
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("POST", form.getAttribute("action") ?? "");
    request.responseType = "document";
    request.timeout = TIMEOUT_MS;
    request.onloadend = () => resolve(request.responseXML);
    request.send(fields);
  });
}

/**
 * Returns the nodes that replace the preview. An old preview must not pass for that of the present rules.
 * @param {Document | null} page
 */
function content(page) {
  const preview = page?.getElementById("preview");
  if (preview) return [...preview.childNodes];
  const banner = document.createElement("p");
  const other = page ? "your session has ended" : "the server does not answer";
  [banner.id, banner.className] = ["outcome", "banner error"];
  banner.textContent = `No preview: ${page?.getElementById("failure")?.textContent ?? other}.`;
  return [banner];
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} preview
 */
function follow(form, preview) {
  let [edits, isLoading] = [0, false];
  async function update() {
    isLoading = true;
    const submitted = edits;
    const page = await submit(form);
    isLoading = false;
    if (submitted !== edits) return update();
    preview.replaceChildren(...content(page));
    document.getElementById("changes")?.replaceChildren(...(page?.getElementById("changes")?.childNodes ?? []));
    preview.ariaBusy = "false";
    document.getElementById("announcer")?.replaceChildren(document.getElementById("outcome")?.textContent ?? "");
  }
  form.addEventListener("input", () => {
    const edit = ++edits;
    preview.ariaBusy = "true";
    setTimeout(() => edit === edits && !isLoading && update(), PAUSE_MS);
  });
}

const [form, preview] = [document.getElementById("stream-form"), document.getElementById("preview")];
if (form instanceof HTMLFormElement && preview) follow(form, preview);

export {};
