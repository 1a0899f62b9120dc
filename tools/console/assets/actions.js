// The dialogs of actions, their previews, and the messages with their results.

const dialog = document.getElementById("dialog");
const TOAST_MS = 8000;
const COPIED_MS = 1500;
const PREVIEW_DELAY_MS = 200;
// A request without a response may have arrived.
const UNKNOWN_OUTCOME = "Outcome unknown. ";
// The actions in progress, which a double click must not repeat.
const running = new Set();
let previews = 0;

const isHtml = (response) => response.headers.get("content-type")?.includes("html");
const failure = (text) => ({ ok: false, html: element("div", "notice bad", text).outerHTML });

// Returns whether a request succeeded, and the HTML of its result or its error.
async function call(address, options, caveat = "") {
  try {
    const response = await fetch(address, options);
    const text = await response.text();
    return isHtml(response) ? { ok: response.ok, html: text } : failure(text);
  } catch {
    return failure(`${caveat}The console does not respond. Has gregor stopped?`);
  }
}

async function post(address, form, caveat) {
  const body = form && new URLSearchParams(new FormData(form));
  for (const file of form?.querySelector("[type=file]")?.files ?? []) {
    try {
      body.set(`file:${file.name}`, await file.text());
    } catch {
      return failure(`${file.name} has changed or is gone: choose it again.`);
    }
  }
  return call(address, { method: "POST", body }, caveat);
}

// Shows a message instead of the previous one. An error stays until it is closed.
function toast(html, isLasting) {
  const close = Object.assign(element("button", "close", "×"), { ariaLabel: "Close the message" });
  const message = element("div", "toast", fragment(html), close);
  const expire = () => (message.matches(":hover, :focus-within") ? setTimeout(expire, TOAST_MS) : message.remove());
  close.onclick = () => message.remove();
  if (!isLasting) setTimeout(expire, TOAST_MS);
  document.getElementById("toasts").replaceChildren(message);
}

function showSavedToast() {
  if (sessionStorage.toast) toast(sessionStorage.toast);
  sessionStorage.removeItem("toast");
}

function showResult({ ok, html }) {
  const next = fragment(html).firstElementChild.dataset.location;
  // The results of a search are not refreshed with their page. A live tail gets the new record by itself.
  const isOutdated = ok && document.querySelector("#results:not([data-live])");
  if (!next && !isOutdated) {
    toast(html, !ok);
    return refresh();
  }
  sessionStorage.toast = html;
  if (next) location.assign(next);
  else location.reload();
}

async function runInBackground(address, form) {
  if (running.has(address)) return;
  running.add(address);
  toast("<p>Working…</p>", true);
  const result = await post(address, form, UNKNOWN_OUTCOME);
  running.delete(address);
  showResult(result);
}

// While a required field is empty, there is nothing to object to yet.
async function preview(form) {
  const [number, address] = [++previews, form.getAttribute("action").replace("?", "/preview?")];
  const { html } = form.querySelector(":required:invalid") ? { html: "" } : await post(address, form);
  if (number === previews) form.querySelector(".preview").replaceChildren(fragment(html));
}

async function openDialog(address) {
  const { ok, html } = await call(address);
  if (!ok) return toast(html, true);
  dialog.replaceChildren(fragment(html));
  dialog.showModal();
  // A scenario ends with its faults.
  dialog.querySelectorAll("pre").forEach((file) => (file.scrollTop = file.scrollHeight));
  const form = dialog.querySelector("form");
  if (!form) return;
  showFields(form);
  preview(form);
}

dialog.addEventListener("input", ({ target: { form } }) => {
  const number = ++previews;
  setTimeout(() => number === previews && preview(form), PREVIEW_DELAY_MS);
});

dialog.addEventListener("submit", async (event) => {
  event.preventDefault();
  const [form, button] = [event.target, event.target.querySelector("[type=submit]")];
  if (form.matches("[data-watched]")) {
    dialog.close();
    return runInBackground(form.getAttribute("action"), form);
  }
  previews++;
  const label = button.textContent;
  Object.assign(button, { disabled: true, textContent: "Working…" });
  // Nothing can take back a change that has been sent. Its result is shown even if the dialog is closed.
  form.querySelector("[data-close]").textContent = "Close";
  const result = await post(form.getAttribute("action"), form, UNKNOWN_OUTCOME);
  Object.assign(button, { disabled: false, textContent: label });
  const isOpen = dialog.open && form.isConnected;
  if (!result.ok && isOpen) return form.querySelector(".preview").replaceChildren(fragment(result.html));
  if (isOpen) dialog.close();
  showResult(result);
});

async function copyText(button, text) {
  button.label ??= button.textContent;
  await navigator.clipboard.writeText(text);
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = button.label), COPIED_MS);
}

document.addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  const { dialog: address, run, copy, close } = button?.dataset ?? {};
  if (address) openDialog(address);
  if (run) runInBackground(run);
  if (close !== undefined) dialog.close();
  if (copy !== undefined) copyText(button, copy);
});
