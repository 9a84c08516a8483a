// The console's script. Every page also works without it.
"use strict";

const announcer = document.getElementById("announcer");
let announcing;

// announce sends a message to screen readers. If shown is true, it also displays the message.
function announce(text, shown) {
  clearTimeout(announcing);
  announcer.textContent = text;
  announcer.toggleAttribute("data-shown", Boolean(shown));
  announcing = setTimeout(() => {
    announcer.textContent = "";
    announcer.removeAttribute("data-shown");
  }, 1500 + 60 * text.length);
}

// Convert times from UTC to the browser's time zone.

const language = document.documentElement.lang;
const clock = new Intl.DateTimeFormat(navigator.languages.find((l) => l.startsWith(language.slice(0, 2))) ?? language, {
  year: "numeric", month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23", timeZoneName: "short",
});

function localize(root) {
  for (const time of root.querySelectorAll("time[datetime*='T']")) {
    const at = new Date(time.dateTime);
    if (!Number.isNaN(at.getTime())) time[time.title ? "title" : "textContent"] = clock.format(at);
  }
}

// Let long names wrap at their separators, which CSS cannot express. Otherwise they wrap at any character.

function loosen(root) {
  for (const place of root.querySelectorAll("h1, .crumbs li, tbody th, td.text, .facts :is(dt, dd), .copy code")) {
    for (const text of [place, ...place.querySelectorAll("*")].flatMap((element) => [...element.childNodes])) {
      if (text.nodeType !== Node.TEXT_NODE || !/\S{12}/.test(text.data)) continue;
      const parts = text.data.slice(0, 1000).replace(/([/@_=]+|:(?!\/|\d+\/|[0-9a-f]{64})|\.(?=[a-z]))/g, "$1\0").split("\0");
      if (parts.length === 1) continue;
      const name = document.createElement("span"); // stays one item in a flex container
      name.append(...parts.flatMap((part) => [document.createElement("wbr"), part]).slice(1), text.data.slice(1000));
      text.replaceWith(name);
    }
  }
}

// Copy buttons. Browsers provide navigator.clipboard only on HTTPS and loopback.

async function toClipboard(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    const fill = (event) => {
      event.clipboardData.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", fill);
    const copied = document.execCommand("copy");
    document.removeEventListener("copy", fill);
    return copied;
  }
}

async function copy(button) {
  const copied = await toClipboard(button.dataset.copy);
  announce(copied ? announcer.dataset.copied : announcer.dataset.uncopied, true);
  button.toggleAttribute("data-copied", copied);
  setTimeout(() => button.removeAttribute("data-copied"), 1500);
}

// Search as you type: fetch the page that the form would load, and replace the elements marked data-live.

let typing, searching;

async function search(form) {
  const url = new URL(form.action);
  url.search = new URLSearchParams([...new FormData(form)].filter(([, value]) => value !== ""));
  const live = document.querySelectorAll("[data-live][id]");
  searching?.abort();
  const { signal } = (searching = new AbortController());
  live.forEach((part) => part.setAttribute("aria-busy", "true"));
  try {
    const answer = await fetch(url, { signal });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if ([...live].some((part) => !page.getElementById(part.id))) return location.assign(url); // login or error page
    for (const part of live) {
      const focused = part.contains(document.activeElement);
      part.replaceChildren(...page.getElementById(part.id).childNodes);
      localize(part);
      loosen(part);
      if (focused) form.elements.q.focus();
    }
    history.replaceState(null, "", url);
    document.querySelector(".bottom [name=next]").value = url.pathname + url.search;
    announce(document.querySelector("[data-live] [data-announce]")?.textContent.trim() ?? "");
  } catch {
    if (!signal.aborted) announce(announcer.dataset.offline, true);
  } finally {
    if (!signal.aborted) live.forEach((part) => part.removeAttribute("aria-busy"));
  }
}

// Complete names: fetch this page with the typed text as a parameter, and take the field's suggestions from it.

async function complete(field) {
  const url = new URL(location);
  for (const control of [field, ...field.form.querySelectorAll("select")]) url.searchParams.set(control.name, control.value);
  searching?.abort();
  const { signal } = (searching = new AbortController());
  try {
    const page = new DOMParser().parseFromString(await (await fetch(url, { signal })).text(), "text/html");
    field.list.replaceChildren(...page.getElementById(field.list.id).childNodes);
  } catch {
    if (!signal.aborted) field.list.replaceChildren();
  }
}

function typed(event) {
  const field = event.target.matches("[list], select") && event.target.form?.querySelector("[list]");
  if (field && !event.isComposing) {
    clearTimeout(typing);
    typing = setTimeout(complete, 150, field);
  }
  const form = event.target.closest("form[data-search]");
  if (!form || event.isComposing) return;
  clearTimeout(typing);
  typing = setTimeout(search, 150, form);
}

document.addEventListener("input", typed);
document.addEventListener("compositionend", typed);

// Click handlers.

document.addEventListener("click", (event) => {
  const button = event.target.closest("[data-copy]");
  if (button) copy(button);
  if (event.target.closest(".switch > [open] > summary")) event.preventDefault(); // keep one tab open
});

// Submit a form only once on a double click. The mark expires, because the user may have cancelled the request.

document.addEventListener("submit", (event) => {
  const form = event.target;
  clearTimeout(typing);
  if (form.getAttribute("method") !== "post") return;
  if (form.hasAttribute("data-sent")) return event.preventDefault();
  form.setAttribute("data-sent", "");
  setTimeout(() => form.removeAttribute("data-sent"), 10000);
});

addEventListener("pageshow", () => document.querySelectorAll("[data-sent]").forEach((form) => form.removeAttribute("data-sent")));

// Detect a proxy that rewrites Host or hides TLS termination. It makes all commands wrong, and only the browser can see it.

if (announcer.dataset.site && new URL(announcer.dataset.site).origin !== location.origin && document.querySelector("[data-copy]")) {
  document.getElementById("main").prepend(Object.assign(document.createElement("p"), { className: "note warn", textContent: announcer.dataset.elsewhere }));
}

// A password link has its secret in the fragment, which is never sent. Submit it, and remove it from the address bar.

function openPasswordLink() {
  const field = document.getElementById("open-link-link");
  if (!field || location.hash === "" || location.hash === "#main") return;
  field.value = location.hash;
  history.replaceState(null, "", location.pathname);
  field.form.submit();
}

addEventListener("hashchange", openPasswordLink);

openPasswordLink();
localize(document);
loosen(document);
document.querySelector("[data-focus]")?.focus();
