// The review page: the lists of photographs and faces, the keys, and the decisions.
// File names come from anywhere, so text enters the page only through textContent.

import { ask, getPhotograph, putDecisions } from "./server.js";
import { Viewer } from "./viewer.js";

const THUMBNAIL = 128;
const PAUSE_MS = 800; // longer than the gap in a double click or between two hasty presses of Enter
const FINGER_PIXELS = 24;
const LABELS = { replaced: "new face", covered: "covered", suggested: "not covered", kept: "real, kept", dropped: "not a face" };
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
const KEYS = {
  arrowleft: "previous", arrowright: "next", arrowup: "previousArea", arrowdown: "nextArea", enter: "check", u: "uncheck",
  k: "keep", d: "drop", r: "replace", b: "blur", m: "mosaic", f: "fill", c: "coverAll", a: "coverSuggestions",
  x: "box", z: "undo", escape: "deselect", "+": "zoomIn", "=": "zoomIn", "-": "zoomOut", 0: "fit", 1: "actual",
  " ": "scan", o: "original", s: "both", h: "frames", "?": "help",
};
const REPEATED = new Set(["previous", "next", "previousArea", "nextArea", "zoomIn", "zoomOut"]);

const byId = (id) => document.getElementById(id);
const button = (command) => document.querySelector(`[data-do="${command}"]`);
const isOn = (command) => button(command).getAttribute("aria-pressed") === "true";
const isTouch = () => matchMedia("(pointer: coarse)").matches;
const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const keyOf = (area) => `${area.kind} ${area.box}`;
const selectedArea = () => view?.areas.find((area) => keyOf(area) === selectedKey) ?? null;
const suggestions = () => view?.areas.filter((area) => area.status === "suggested") ?? [];
const faces = () => view?.areas.filter((area) => area.kind === "face" && area.status !== "dropped") ?? [];

let photographs = [];
let number = 0; // the photograph that was asked for last
let view = null; // the photograph that is shown; null while it loads
let selectedKey = null;
let ranks = new Map(); // each area's place in the list, which stays the same while its photograph is shown
let undoStack = []; // the number of each photograph that was changed, with its decisions before
let sighting = { isSeen: false }; // whether the present result has been on the screen
let needsPause = false; // whether the next result comes from a gesture that would check it if it were repeated
let scrollingTap = null; // the last tap that made the page scroll, and so put another button under the finger
let queue = Promise.resolve();
let waiting = 0;
let edits = 0; // counts the decisions that were made, saved or not

const viewer = new Viewer([...document.querySelectorAll("svg")], {
  onBox(box, action) {
    if (!view) return;
    change({ kind: "box", box }, (shown) => ({ action: action ?? shown.cover }));
    selectedKey = keyOf({ kind: "box", box });
  },
  onBoxRefused: () => (byId("problem").textContent = "The box was not saved, because the photograph was still loading. Draw it again."),
  onSelect: (area) => select(area),
  onZoom: (zoom) => (byId("zoom").textContent = `${Math.round(100 * zoom)}%`),
});

// A crowd has hundreds of thumbnails, so each is painted only when it scrolls into view.
const thumbnails = new IntersectionObserver(
  (changes) => changes.forEach(({ isIntersecting, target }) => isIntersecting && target.paint()),
  { root: byId("areas"), rootMargin: "200px" },
);

function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

// Requests run one after another, so that a quick typist loses no decision. A failure cancels those that wait.
function enqueue(task) {
  waiting += 1;
  const run = queue.then(task);
  queue = run;
  run.catch((error) => (byId("problem").textContent = error.message)).finally(() => {
    waiting -= 1;
    if (!waiting) [queue, number] = [Promise.resolve(), view?.number ?? number];
    showStatus();
  });
  showStatus();
}

// Return a function that tells whether the person has begun another change since, so that the photograph must stay.
function watchEdits() {
  const [before, draft] = [edits, viewer.draft];
  return () => edits > before || viewer.isPressed || (viewer.draft !== null && viewer.draft !== draft);
}

// Return whether the photograph may be left. If a box is open, the person decides.
function mayLeave() {
  if (viewer.draft && !confirm("The box has not been saved, so its area is not covered. Discard it?")) return false;
  viewer.endDraft(false);
  return true;
}

// Count the result as seen once the browser has painted it, which it does not do in a hidden tab.
function watchResult() {
  const [own, pause] = [(sighting = { isSeen: false }), needsPause ? PAUSE_MS : 0];
  needsPause = false;
  requestAnimationFrame(() => setTimeout(() => {
    own.isSeen = true;
    showStatus();
  }, pause));
}

function go(target) {
  if (target < 0 || target >= photographs.length || !mayLeave()) return;
  number = target;
  const isEditing = watchEdits();
  enqueue(() => number === target && !isEditing() && open(target));
}

async function open(target) {
  [number, selectedKey, ranks] = [target, null, new Map()];
  byId("problem").textContent = "";
  location.replace(`#${target + 1}`);
  viewer.endDraft(false);
  if (isOn("original")) toggle("original"); // it is the result that gets checked
  show(null);
  byId("name").textContent = byId("name").title = photographs[target].name;
  for (const [at, row] of [...byId("photographs").children].entries()) row.firstChild.ariaCurrent = at === target;
  revealInList(byId("photographs").children[target]);
  byId("panes").scrollIntoView({ block: "nearest" });
  show(await getPhotograph(target));
  viewer.fit();
  byId("areas").scrollTo(0, 0);
  const following = nextUnchecked(target) ?? target + 1;
  if (following < photographs.length) getPhotograph(following).catch(() => {}); // loads its images in advance
}

function nextUnchecked(after) {
  const others = photographs.map((_, step) => (after + step) % photographs.length).slice(1);
  return others.find((at) => !photographs[at].checked);
}

function decisionsOf({ areas }) {
  const decided = (isBox) => areas.filter((area) => area.decision && (area.kind === "box") === isBox).map((area) => area.decision);
  return { faces: decided(false), boxes: decided(true) };
}

async function save(decisions) {
  byId("problem").textContent = "";
  try {
    show(await putDecisions(view, decisions));
  } catch (error) {
    if (error.isOutdated) forgetUndo(view.number);
    if (error.isOutdated) await open(view.number);
    throw new Error(`Not saved: ${error.message}`);
  }
  for (const copy of view.copies) {
    photographs[copy.number] = copy;
    showPhotograph(copy.number);
    forgetUndo(copy.number);
  }
  await showFolder();
}

function forgetUndo(at) {
  undoStack = undoStack.filter((step) => step.number !== at);
}

async function undo() {
  const step = undoStack.at(-1);
  if (!step) return;
  if (step.number !== view?.number) await open(step.number);
  await save(step.decisions);
  undoStack = undoStack.filter((other) => other !== step);
}

// Name the files that would be published even though they are not results, or have been changed.
async function showFolder() {
  const problems = await (await ask("folder")).json();
  byId("folder").textContent = problems.map((problem) => `In the output folder, ${problem}`).join("\n");
}

// Decide about areas of the photograph that is shown now. `choose` returns the decision for one of them.
function change(areas, choose) {
  const meant = view.number;
  edits += 1;
  enqueue(async () => {
    if (view?.number !== meant) throw new Error(`Not saved: ${photographs[meant].name} is no longer shown.`);
    const before = decisionsOf(view);
    const decisions = structuredClone(before);
    for (const area of [areas].flat()) {
      const list = area.kind === "box" ? "boxes" : "faces";
      const now = view.areas.find((other) => keyOf(other) === keyOf(area));
      const others = decisions[list].filter(({ box }) => `${box}` !== `${area.box}`);
      decisions[list] = [...others, { box: area.box, ...choose(view, now) }];
    }
    await save(decisions);
    undoStack.push({ number: meant, decisions: before });
  });
}

function decide(action, corrections) {
  if (viewer.draft) return action === "keep" || corrections ? undefined : viewer.endDraft(action !== "drop", action);
  const [kind, box] = selectedKey?.split(" ") ?? [];
  if (!view || !kind || (kind === "box" && action === "keep")) return;
  change({ kind, box: box.split(",").map(Number) }, (_, now) => {
    const wasTried = now?.status === "replaced" || now?.reason;
    const { draw = 0, age, sex } = now?.decision ?? {};
    return action === "replace" ? { action, draw: draw + (wasTried ? 1 : 0), age, sex, ...corrections } : { action };
  });
}

// A check counts only for what the person has seen, so it is refused while a result loads or is rewritten.
function check(checked) {
  if (!view) return;
  if (waiting || !sighting.isSeen) return refuse("Nothing was marked, because the result had not been on the screen yet.");
  if (checked && isOn("original")) {
    needsPause = true;
    toggle("original");
    watchResult();
    return refuse("Nothing was marked, because only the original was shown. This is the result.");
  }
  const isEditing = watchEdits();
  enqueue(async () => {
    const before = decisionsOf(view);
    await save({ ...before, checked });
    if (checked) undoStack.push({ number: view.number, decisions: before });
    const following = nextUnchecked(view.number);
    if (!view.checked || following === undefined || number !== view.number || isEditing()) return;
    needsPause = true;
    await open(following);
  });
}

function refuse(reason) {
  byId("problem").textContent = reason;
}

function confirmDraft() {
  needsPause = true;
  viewer.endDraft(true);
}

function select(area, zooms = false) {
  selectedKey = area && keyOf(area);
  if (area && zooms) viewer.zoomTo(area.frame);
  showSelection();
  revealInList(byId("areas").querySelector('[aria-current="true"]'));
}

// Scrolls a list but not the page, where a narrow screen would lose sight of the photograph.
function revealInList(row) {
  const [left, top] = [window.scrollX, window.scrollY];
  row?.scrollIntoView({ block: "nearest" });
  window.scrollTo(left, top);
}

function step(by) {
  const areas = view?.areas ?? [];
  const at = areas.indexOf(selectedArea());
  if (areas.length) select(areas.at(at < 0 ? Math.min(by, 0) : (at + by) % areas.length), true);
}

function toggle(command) {
  button(command).setAttribute("aria-pressed", !isOn(command));
  if (command === "original") button("both").setAttribute("aria-pressed", false);
  if (command === "both") button("original").setAttribute("aria-pressed", false);
  byId("original").hidden = !isOn("original") && !isOn("both");
  byId("result").hidden = isOn("original");
  byId("panes").classList.toggle("no-frames", !isOn("frames"));
}

function show(shown) {
  if (shown && (shown.number !== view?.number || shown.result !== view.result)) watchResult();
  view = shown;
  if (view) {
    const rank = (area) => (area.is_doubtful ? (area.status === "suggested" ? 0 : 1) - area.confidence / 2 : 2 + area.box[0]);
    for (const area of view.areas) if (!ranks.has(keyOf(area))) ranks.set(keyOf(area), area.kind === "box" ? -1 : rank(area));
    view.areas.sort((one, two) => ranks.get(keyOf(one)) - ranks.get(keyOf(two)));
    const { name, checked, has_no_face, doubts, kept, dropped } = view;
    photographs[view.number] = { name, checked, has_no_face, doubts, kept, dropped };
    showPhotograph(view.number);
  }
  viewer.show(view?.width ?? 1, view?.height ?? 1, view?.images ?? []);
  viewer.areas = view?.areas ?? [];
  byId("notes").textContent = view?.notes.join("\n") ?? "";
  thumbnails.disconnect();
  byId("areas").replaceChildren(...viewer.areas.map(areaRow));
  showSelection();
}

function thumbnail(image, [left, top, right, bottom]) {
  const canvas = Object.assign(element("canvas"), { width: THUMBNAIL, height: THUMBNAIL });
  const side = 1.4 * Math.max(right - left, bottom - top);
  const corner = [(left + right - side) / 2, (top + bottom - side) / 2];
  canvas.paint = () => canvas.getContext("2d").drawImage(image, ...corner, side, side, 0, 0, THUMBNAIL, THUMBNAIL);
  thumbnails.observe(canvas);
  return canvas;
}

function areaRow(area) {
  const detail = area.status === "suggested" ? `suggestion, ${Math.round(100 * area.confidence)}%` : area.reason || area.cover;
  const text = element("span", LABELS[area.status], element("small", detail ?? ""));
  const row = element("button", ...view.images.map((image) => thumbnail(image, area.box)), text);
  Object.assign(row, { className: area.status, title: area.reason, tabIndex: -1, onclick: (tap) => pick(area, tap) });
  return element("li", row);
}

// Select an area from the list. On a narrow screen, this also brings the photograph and the buttons into view.
function pick(area, tap) {
  const top = window.scrollY;
  select(area, true);
  document.querySelector("main").scrollIntoView();
  if (window.scrollY !== top) scrollingTap = tap;
}

function repeatsScrollingTap({ timeStamp, screenX, screenY }) {
  if (!scrollingTap || timeStamp - scrollingTap.timeStamp > PAUSE_MS) return false;
  return Math.hypot(screenX - scrollingTap.screenX, screenY - scrollingTap.screenY) < FINGER_PIXELS;
}

function showPhotograph(at) {
  const { name, checked, has_no_face, doubts, kept, dropped } = photographs[at];
  const urgent = checked ? [] : [has_no_face && "no face found", doubts && `${doubts} uncertain`].filter(Boolean);
  const remarks = [checked && "✓ checked", ...urgent, kept && `${kept} kept`, dropped && `${dropped} dropped`].filter(Boolean);
  const row = byId("photographs").children[at].firstChild;
  row.replaceChildren(element("span", name), element("small", remarks.join(", ") || "not checked"));
  Object.assign(row, { title: name, className: checked ? "checked" : urgent.length ? "urgent" : "" });
}

function showSelection() {
  viewer.selected = selectedArea();
  viewer.draw();
  viewer.areas.forEach((area, at) => (byId("areas").children[at].firstChild.ariaCurrent = area === viewer.selected));
  for (const key of ["age", "sex"]) Object.assign(byId(key), { value: viewer.selected?.decision?.[key] ?? "", disabled: !viewer.selected });
  showStatus();
}

function hint() {
  if (waiting) return view ? "Saving…" : "Loading…";
  if (!view) return "";
  if (viewer.draft && isTouch()) return "Drag the box to move it, or its corner to resize it. Then tap “Cover the box”.";
  if (viewer.draft) return "Move the box with the arrow keys, and hold Shift to resize it. Press Enter to cover the area or Esc to cancel.";
  if (photographs.every((item) => item.checked)) {
    if (byId("folder").textContent) return "Do not publish the folder until you have dealt with the files listed above.";
    return "All photographs have been checked. You can finish the review.";
  }
  if (view.checked) return "Checked. If you make a change, you will need to check this photograph again.";
  if (viewer.selected?.reason) return `Covered: ${viewer.selected.reason}.`;
  if (isTouch()) return "Any face without a green or orange frame is still real. Pinch to zoom, and tap “New box” to cover one.";
  if (suggestions().length) return `${counted(suggestions().length, "suggestion")} in blue, not yet covered. Press ↓ to select the next one, or Space to scan the photograph.`;
  return "Any face without a frame is still real, so drag a box over it. Press Space to scan the photograph.";
}

function showStatus() {
  byId("status").textContent = hint();
  byId("progress").textContent = `${photographs.filter((item) => item.checked).length} of ${photographs.length} checked`;
  const isBusy = waiting > 0 || (view !== null && !sighting.isSeen);
  byId("panes").ariaBusy = isBusy;
  button("check").disabled = !view || isBusy;
  button("check").firstChild.textContent = viewer.draft ? "Cover the box " : "Mark as checked ";
  button("uncheck").disabled = !view?.checked || isBusy;
  button("keep").disabled = !viewer.selected || viewer.selected.kind === "box" || viewer.draft !== null;
  for (const action of ["drop", "replace", "blur", "mosaic", "fill"]) button(action).disabled = !viewer.selected && !viewer.draft;
  button("drop").firstChild.textContent = viewer.draft || viewer.selected?.kind === "box" ? "Remove " : "Not a face ";
  button("undo").disabled = !undoStack.length;
  button("coverSuggestions").disabled = !suggestions().length;
  button("keepAll").disabled = button("coverAll").disabled = !faces().length;
}

const COMMANDS = {
  ...Object.fromEntries(["keep", "drop", "replace", "blur", "mosaic", "fill"].map((name) => [name, () => decide(name)])),
  ...Object.fromEntries(["original", "both", "frames"].map((name) => [name, () => toggle(name)])),
  previous: () => go(number - 1),
  next: () => go(number + 1),
  previousArea: () => step(-1),
  nextArea: () => step(1),
  check: () => (viewer.draft ? confirmDraft() : check(true)),
  uncheck: () => check(false),
  keepAll: () => faces().length && change(faces(), () => ({ action: "keep" })),
  coverAll: () => faces().length && change(faces(), (shown, now) => ({ action: now?.cover ?? shown.cover })),
  coverSuggestions: () => suggestions().length && change(suggestions(), (shown) => ({ action: shown.cover })),
  box: () => view && !viewer.draft && viewer.startDraft(),
  undo: () => mayLeave() && enqueue(undo),
  deselect: () => (viewer.draft ? viewer.endDraft(false) : (select(null), viewer.fit())),
  zoomIn: () => viewer.zoomBy(1.5),
  zoomOut: () => viewer.zoomBy(1 / 1.5),
  scan: () => viewer.scan(),
  fit: () => viewer.fit(),
  actual: () => viewer.zoomBy(1 / viewer.zoom),
  help: () => byId("help").showModal(),
  finish: () => mayLeave() && enqueue(async () => {
    await showFolder();
    await ask("finish", { method: "POST" });
    document.body.className = "ended";
    document.body.append(element("p", `Review finished: ${byId("progress").textContent}. You can close this tab.`), byId("folder"));
    for (const part of document.querySelectorAll("header, nav, main, aside")) part.hidden = true;
    show(null);
  }),
};

function run(command) {
  COMMANDS[command]();
  showStatus();
}

document.addEventListener("click", (event) => {
  const pressed = event.target.closest("button");
  if (event.detail && !byId("help").open && !event.target.closest("select")) document.activeElement.blur(); // so that Enter does not press it again
  const isSecondClick = (event.detail > 1 && pressed === button("check")) || repeatsScrollingTap(event);
  if (pressed?.dataset.do && !isSecondClick) run(pressed.dataset.do);
});

for (const list of document.querySelectorAll("select")) {
  list.addEventListener("change", () => {
    decide("replace", { [list.id]: list.value || undefined });
    list.blur();
  });
}

document.addEventListener("keydown", (event) => {
  const key = event.key.toLowerCase();
  const isShortcut = event.altKey || ((event.ctrlKey || event.metaKey) && key !== "z");
  if (isShortcut || byId("help").open || (["enter", " "].includes(key) && event.target.closest("button") && !viewer.draft)) return;
  if (event.target.closest("select")) {
    if (event.key in ARROWS && event.target.showPicker) {
      event.preventDefault(); // a closed list would choose its next entry, and so paint a face
      event.target.showPicker();
    }
    if (!/^[a-z]$/.test(key)) return;
    event.preventDefault(); // the list would take F for "female", and so paint a face
    event.target.blur();
  }
  const arrow = ARROWS[event.key];
  if (arrow && viewer.draft) viewer.nudgeDraft(...arrow, event.shiftKey);
  else if (arrow && event.shiftKey) viewer.pan(arrow[0] * 0.4, arrow[1] * 0.4);
  else if (!KEYS[key]) return;
  else if (key === "k" && event.shiftKey) event.repeat || run("keepAll");
  else if (!event.repeat || REPEATED.has(KEYS[key])) run(KEYS[key]);
  event.preventDefault();
});

window.addEventListener("beforeunload", (event) => (waiting > 1 || viewer.draft) && event.preventDefault());

enqueue(async () => {
  await showFolder();
  photographs = await (await ask("photographs")).json();
  const rows = photographs.map((_, at) => element("li", Object.assign(element("button"), { tabIndex: at ? -1 : 0, onclick: () => go(at) })));
  byId("photographs").replaceChildren(...rows);
  photographs.forEach((_, at) => showPhotograph(at));
  const asked = Number(location.hash.slice(1)) - 1;
  await open(photographs[asked] ? asked : 0);
});
