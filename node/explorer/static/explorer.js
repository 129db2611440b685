// Conveniences; every page can be read without them.
"use strict";

const root = document.documentElement.dataset.root;

// An image, a proof file or signed result, or both can be dropped anywhere. They go to the page's own form, or to /detect.
{
  const carriesFiles = (event) => event.dataTransfer !== null && event.dataTransfer.types.includes("Files");
  const mark = (isOver) => document.documentElement.classList.toggle("over", isOver);
  const put = (form, name, files) => {
    let input = form.querySelector(`input[type=file][name=${name}]`);
    if (!input) {
      input = Object.assign(document.createElement("input"), { type: "file", name });
      form.append(input);
    }
    const transfer = new DataTransfer();
    if (files.length > 0) transfer.items.add(files[0]);
    input.files = transfer.files;
  };
  const ownForm = () => {
    const form = Object.assign(document.createElement("form"), {
      action: `${root}detect`, method: "post", enctype: "multipart/form-data", hidden: true,
    });
    document.body.append(form);
    return form;
  };
  document.addEventListener("dragover", (event) => {
    if (!carriesFiles(event)) return;
    event.preventDefault();
    mark(true);
  });
  document.addEventListener("dragleave", (event) => {
    if (event.relatedTarget === null) mark(false);
  });
  document.addEventListener("drop", (event) => {
    mark(false);
    if (!carriesFiles(event)) return;
    event.preventDefault();
    const files = [...event.dataTransfer.files];
    const isProof = (file) => /\.(fcproof|fcabsence|json)$/i.test(file.name);
    const images = files.filter((file) => !isProof(file));
    const proofs = files.filter(isProof);
    const form = document.querySelector("form[data-drop], form[data-detect]") || ownForm();
    put(form, "image", images.length > 0 ? images : proofs);
    if (images.length > 0 && proofs.length > 0) put(form, "proof", proofs);
    // That form sends nothing before its button is pressed.
    if (form.matches("[data-detect]")) form.elements.image.dispatchEvent(new Event("change"));
    else form.requestSubmit();
  });
  for (const input of document.querySelectorAll("form[data-drop] input[name=image]")) {
    input.addEventListener("change", () => {
      if (input.files.length > 0) input.form.requestSubmit();
    });
  }
  for (const hint of document.querySelectorAll("[data-drop-hint]")) hint.hidden = false;
}

// After Back, a browser shows what was chosen in a form, and not the filters of the page that it returns to.
addEventListener("pageshow", ({ persisted }) => {
  if (persisted) document.querySelector("form.filters")?.reset();
});

// Behind a proxy, only the browser knows the address that a command must name.
for (const place of document.querySelectorAll("[data-node-url], [data-link-node]")) {
  const { origin, pathname } = new URL(root, location.href);
  const url = (origin + pathname.replace(/\/$/, "")).replace(/["'$`!]/g, (sign) => `%${sign.charCodeAt(0).toString(16)}`);
  place.textContent = place.matches("[data-link-node]") || /^[\w:/.-]+$/.test(url) ? url : `"${url}"`;
}

// Commands, links and long hashes can be copied. Browsers give the clipboard to pages from https or this machine only; others select.
const addCopyButton = (code) => {
  if (code.matches(".full") && !/^[0-9a-f]{64,}$/.test(code.textContent)) return;
  const button = Object.assign(document.createElement("button"), { type: "button", className: "copy", textContent: "Copy" });
  button.setAttribute("aria-label", `Copy ${code.textContent.slice(0, code.matches(".full") ? 8 : 15)}…`);
  button.addEventListener("click", async () => {
    getSelection().selectAllChildren(code);
    if (navigator.clipboard) await navigator.clipboard.writeText(code.textContent);
    else document.execCommand("copy");
    button.textContent = "Copied";
    setTimeout(() => { button.textContent = "Copy"; }, 1500);
  });
  code.after(" ", button);
};
const addCopyButtons = (part) => part.querySelectorAll(".full, .command code, .share code").forEach(addCopyButton);
addCopyButtons(document);

// Times are in UTC; the visitor's local time is added next to them.
const tellLocalTimes = (part) => {
  if (new Date().getTimezoneOffset() === 0) return;
  for (const time of part.querySelectorAll("time")) {
    const local = new Date(time.dateTime).toLocaleString([], { dateStyle: "medium", timeStyle: "medium" });
    time.title = `${local}, your time`;
    if (time.closest("dd")) {
      time.after(Object.assign(document.createElement("span"), { className: "soft local", textContent: ` (${local} your time)` }));
    }
  }
};
tellLocalTimes(document);

// The home page and the network page follow the node. Only what differs is touched, so that focus, selection and scroll stay.
const mendChildren = (shown, fresh) => {
  const wanted = new Set([...fresh.children].map((child) => child.id).filter(Boolean));
  let at = shown.firstChild;
  const drop = () => {
    const next = at.nextSibling;
    at.remove();
    at = next;
  };
  for (const child of [...fresh.childNodes]) {
    const same = child.id && [...shown.children].find((item) => item.id === child.id);
    while (same && at && at !== same && !(at.id && wanted.has(at.id))) drop();
    if (same ? at === same : at && at.nodeName === child.nodeName && !at.id && !child.id) {
      const next = at.nextSibling;
      mend(at, child);
      at = next;
    } else {
      shown.insertBefore(same || child, at);
      if (same) mend(same, child);
    }
  }
  while (at) drop();
};

const mend = (shown, fresh) => {
  if (shown.nodeType !== Node.ELEMENT_NODE) {
    if (shown.data !== fresh.data) shown.data = fresh.data;
    return;
  }
  for (const { name } of [...shown.attributes]) if (!fresh.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  mendChildren(shown, fresh);
};

// The same words as the node's duration_text.
const ago = (seconds) => {
  const units = [[86400, "day"], [3600, "hour"], [60, "minute"]];
  const [length, unit] = units.find(([length]) => seconds >= 2 * length) ?? [1, "second"];
  return new Intl.RelativeTimeFormat("en").format(-Math.round(seconds / length), unit);
};

if (document.querySelector("[data-live]")) {
  const POLL_MS = 2000;
  const RETRY_MS = 5000;
  const TIMEOUT_MS = 30000;
  const live = document.getElementById("live");
  const lost = document.getElementById("lost");
  let skew = 0;
  const compareClocks = () => { skew = Number(live.dataset.now) - Date.now(); };
  // The whole page is asked for, because a node that is cut off gets no block by which to notice a change.
  const refresh = async () => {
    // `fetch` refuses a URL with a password, and the page's own URL may have one.
    const url = location.origin + location.pathname + location.search;
    const answer = await fetch(url, { headers: { Accept: "text/html" }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!answer.ok) throw new Error(`${url} answered ${answer.status}`);
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
    const [focused, list] = [document.activeElement, document.activeElement.closest("ol, section")];
    tellLocalTimes(fresh);
    addCopyButtons(fresh);
    for (const id of ["state", "live"]) mend(document.getElementById(id), fresh.getElementById(id));
    if (!focused.isConnected) list?.querySelector("a")?.focus({ preventScroll: true });
    compareClocks();
  };
  compareClocks();
  setInterval(() => {
    const age = live.querySelector("[data-since]");
    if (!age) return;
    const text = ago(Math.max(0, Math.floor((Date.now() + skew - Number(age.dataset.since)) / 1000)));
    if (age.textContent !== text) age.textContent = text;
  }, 1000);

  // The page polls, because a browser has only six connections to a host, and an event stream would keep one for each tab.
  let timer;
  let isChecking = false;
  const check = async () => {
    clearTimeout(timer);
    if (document.hidden || isChecking) return;
    isChecking = true;
    try {
      await refresh();
      lost.hidden = true;
    } catch {
      if (lost.hidden) lost.querySelector("b").textContent = new Date().toLocaleTimeString();
      lost.hidden = false;
    }
    isChecking = false;
    timer = setTimeout(check, lost.hidden ? POLL_MS : RETRY_MS);
  };
  timer = setTimeout(check, POLL_MS);
  document.addEventListener("visibilitychange", check);
}
