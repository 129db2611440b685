// Shows the original and the result at the same zoom, with frames, and turns the pointer's moves into boxes.
// All positions are pixels of the upright photograph. A box is [left, top, right, bottom].

const ZOOM_MAX = 40;
const SCAN_STEP = 0.85; // of the pane
const DRAG_PIXELS_MIN = 5; // on the screen; a shorter drag is a click
const FRAME_PIXELS_MIN = 12; // on the screen, so that the frame of a tiny face can be seen and clicked
const HANDLE_PIXELS = 28; // on the screen, around the corner by which a box is resized
const SCAN_ZOOM_MIN = 0.5; // so that a small screen shows small faces too

const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
const size = ([left, top, right, bottom]) => (right - left) * (bottom - top);

function place(rect, [left, top, right, bottom]) {
  const values = { x: left, y: top, width: right - left, height: bottom - top };
  for (const [name, value] of Object.entries(values)) rect.setAttribute(name, value);
  return rect;
}

export class Viewer {
  width = 1;
  height = 1;
  x = 0; // the point in the middle of the pane
  y = 0;
  zoom = 1;
  isFitted = true;
  areas = [];
  selected = null;
  draft = null; // the box that is being drawn
  isPressed = false; // whether the pointer is down, so that a box may follow
  #changes = 0; // counts the times that the pane was emptied or filled
  #fingers = new Map(); // where each finger is on the screen, by its pointer's id
  #wasPinched = false;

  constructor(panes, { onBox, onBoxRefused, onSelect, onZoom }) {
    Object.assign(this, { panes, onBox, onBoxRefused, onSelect, onZoom });
    for (const pane of panes) {
      pane.addEventListener("contextmenu", (event) => event.preventDefault());
      pane.addEventListener("pointerdown", (event) => (event.pointerType === "touch" || this.draft ? this.#touch(pane, event) : this.#drag(pane, event)));
      pane.addEventListener("wheel", (event) => {
        event.preventDefault();
        const pixels = event.deltaY * (event.deltaMode ? 30 : 1);
        this.zoomBy(Math.exp(clamp(-pixels * (event.ctrlKey ? 0.01 : 0.003), -0.5, 0.5)), this.#point(pane, event));
      });
      new ResizeObserver(() => (this.isFitted ? this.fit() : this.draw())).observe(pane.parentElement);
    }
  }

  get #window() {
    return this.panes.map((pane) => pane.getBoundingClientRect()).find((box) => box.width) ?? { width: 1, height: 1 };
  }

  get #fittingZoom() {
    return Math.min(this.#window.width / this.width, this.#window.height / this.height);
  }

  // Show one image in each pane, or nothing if there is none.
  show(width, height, images) {
    Object.assign(this, { width, height });
    if (this.panes[0].querySelector("image").hasAttribute("href") !== images.length > 0) this.#changes += 1;
    this.panes.forEach((pane, at) => {
      const image = place(pane.querySelector("image"), [0, 0, width, height]);
      if (images[at]) image.setAttribute("href", images[at].src);
      else image.removeAttribute("href");
    });
  }

  fit() {
    Object.assign(this, { x: this.width / 2, y: this.height / 2, zoom: this.#fittingZoom, isFitted: true });
    this.draw();
  }

  zoomBy(factor, [x, y] = [this.x, this.y]) {
    const zoom = clamp(this.zoom * factor, Math.min(this.#fittingZoom, 1), ZOOM_MAX);
    const ratio = this.zoom / zoom;
    this.#look(x + (this.x - x) * ratio, y + (this.y - y) * ratio, zoom);
  }

  zoomTo([left, top, right, bottom]) {
    const zoom = Math.min(this.#window.width / (right - left), this.#window.height / (bottom - top)) / 4;
    this.#look((left + right) / 2, (top + bottom) / 2, Math.max(Math.min(zoom, 6), this.#fittingZoom));
  }

  // Move the view by fractions of the pane.
  pan(right, down) {
    const { width, height } = this.#window;
    this.#look(this.x + (right * width) / this.zoom, this.y + (down * height) / this.zoom, this.zoom);
  }

  // Move to the next part of the photograph in reading order, with some overlap. After the last, show all of it.
  scan() {
    if (this.zoom <= this.#fittingZoom * 1.01) return this.#look(0, 0, clamp(1, 1.8 * this.zoom, Math.max(2.6 * this.zoom, SCAN_ZOOM_MIN)));
    const [width, height] = [this.#window.width / this.zoom, this.#window.height / this.zoom];
    if (this.x + width / 2 < this.width - 1) this.#look(this.x + SCAN_STEP * width, this.y, this.zoom);
    else if (this.y + height / 2 < this.height - 1) this.#look(0, this.y + SCAN_STEP * height, this.zoom);
    else this.fit();
  }

  startDraft() {
    const half = Math.min(40 / this.zoom, this.width / 4, this.height / 4);
    this.draft = [this.x - half, this.y - half, this.x + half, this.y + half];
    this.draw();
  }

  // Move the box that is being drawn, or only its lower right corner, by one step of an arrow key.
  nudgeDraft(right, down, resizes) {
    this.#moveDraft((12 * right) / this.zoom, (12 * down) / this.zoom, resizes);
    const [width, height] = [this.#window.width / this.zoom / 2, this.#window.height / this.zoom / 2];
    const x = clamp(this.x, this.draft[2] - width, resizes ? Infinity : this.draft[0] + width);
    const y = clamp(this.y, this.draft[3] - height, resizes ? Infinity : this.draft[1] + height);
    if (x !== this.x || y !== this.y) this.#look(x, y, this.zoom);
  }

  // The box stays on the photograph, where it can be saved.
  #moveDraft(x, y, resizes) {
    const moved = this.draft.map((value, at) => value + (resizes && at < 2 ? 0 : at % 2 ? y : x));
    const [left, top, right, bottom] = moved;
    if (right > Math.max(left, 1) && bottom > Math.max(top, 1) && left < this.width - 1 && top < this.height - 1) this.draft = moved;
    this.draw();
  }

  // End the box that is being drawn, and report the part of it that lies within the photograph.
  endDraft(isWanted, action) {
    const limits = [this.width, this.height];
    const box = this.draft?.map((value, at) => clamp((at < 2 ? Math.floor : Math.ceil)(value), 0, limits[at % 2]));
    this.draft = null;
    this.draw();
    if (isWanted && box && size(box)) this.onBox(box, action);
  }

  draw() {
    const [width, height] = [this.#window.width / this.zoom, this.#window.height / this.zoom];
    for (const pane of this.panes) {
      const frame = (name, box) => {
        const rect = document.createElementNS(pane.namespaceURI, "rect");
        rect.setAttribute("class", name);
        return place(rect, box);
      };
      const frames = this.areas.flatMap((area) => [
        frame("outline", this.#frame(area)),
        frame(area.status, this.#frame(area)),
        ...(area === this.selected ? [frame("selected", this.#frame(area, 5))] : []),
      ]);
      pane.setAttribute("viewBox", `${this.x - width / 2} ${this.y - height / 2} ${width} ${height}`);
      pane.querySelector("g").replaceChildren(...frames);
      place(pane.querySelector(".draft"), this.draft ?? [0, 0, 0, 0]);
      const [, , right, bottom] = this.draft ?? [0, 0, 0, 0];
      const half = this.draft ? 7 / this.zoom : 0;
      place(pane.querySelector(".handle"), [right - half, bottom - half, right + half, bottom + half]);
    }
    this.onZoom(this.zoom);
  }

  #look(x, y, zoom) {
    const inside = (value, length, shown) => (shown >= length ? length / 2 : clamp(value, shown / 2, length - shown / 2));
    this.x = inside(x, this.width, this.#window.width / zoom);
    this.y = inside(y, this.height, this.#window.height / zoom);
    Object.assign(this, { zoom, isFitted: false });
    this.draw();
  }

  #frame({ frame: [left, top, right, bottom] }, screenMargin = 0) {
    const margin = (length) => Math.max(FRAME_PIXELS_MIN / this.zoom - length, 0) / 2 + screenMargin / this.zoom;
    const [x, y] = [margin(right - left), margin(bottom - top)];
    return [left - x, top - y, right + x, bottom + y];
  }

  #point(pane, event) {
    const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(pane.getScreenCTM().inverse());
    return [x, y];
  }

  #areaAt([x, y]) {
    const contains = ([left, top, right, bottom]) => left <= x && x <= right && top <= y && y <= bottom;
    const hits = this.areas.filter((area) => contains(this.#frame(area, 2)));
    return hits.sort((one, two) => size(one.frame) - size(two.frame))[0] ?? null;
  }

  #grip([x, y]) {
    if (!this.draft) return null;
    const [left, top, right, bottom] = this.draft;
    if (Math.hypot(x - right, y - bottom) * this.zoom < HANDLE_PIXELS) return "corner";
    return left <= x && x <= right && top <= y && y <= bottom ? "box" : null;
  }

  // A finger moves the view or an open box, and two fingers zoom. Neither makes a box, and nor does a mouse while one is open.
  #touch(pane, down) {
    const [id, start] = [down.pointerId, this.#point(pane, down)];
    const grip = this.#grip(start);
    const listening = new AbortController();
    const listen = (name, handle) => pane.addEventListener(name, (event) => event.pointerId === id && handle(event), { signal: listening.signal });
    let hasMoved = false;
    this.#wasPinched = this.#fingers.size > 0;
    this.#fingers.set(id, down);
    pane.setPointerCapture(id);
    listen("pointermove", (event) => {
      const before = this.#fingers.get(id);
      const other = [...this.#fingers.values()].find((finger) => finger.pointerId !== id);
      const distance = (one, two) => Math.max(Math.hypot(one.clientX - two.clientX, one.clientY - two.clientY), 1);
      const [x, y] = [(event.clientX - before.clientX) / this.zoom, (event.clientY - before.clientY) / this.zoom];
      this.#fingers.set(id, event);
      hasMoved ||= distance(event, down) >= DRAG_PIXELS_MIN;
      if (other) this.zoomBy(distance(event, other) / distance(before, other), this.#point(pane, other));
      else if (grip && this.draft && !this.#wasPinched) this.#moveDraft(x, y, grip === "corner");
      else this.#look(this.x - x, this.y - y, this.zoom);
    });
    for (const name of ["pointerup", "pointercancel"]) {
      listen(name, () => {
        listening.abort();
        this.#fingers.delete(id);
        if (name === "pointerup" && !hasMoved && !this.#wasPinched && !this.draft) this.onSelect(this.#areaAt(start));
      });
    }
  }

  #drag(pane, down) {
    const start = this.#point(pane, down);
    const pans = down.button > 0 || down.shiftKey;
    const listening = new AbortController();
    const listen = (name, handle) => pane.addEventListener(name, handle, { signal: listening.signal });
    const changes = this.#changes;
    let hasMoved = false;
    this.isPressed = !pans;
    listening.signal.onabort = () => (this.isPressed = false);
    pane.setPointerCapture(down.pointerId);
    listen("pointermove", (event) => {
      const [x, y] = this.#point(pane, event);
      if (pans) return this.#look(this.x + start[0] - x, this.y + start[1] - y, this.zoom);
      hasMoved ||= Math.hypot(event.clientX - down.clientX, event.clientY - down.clientY) >= DRAG_PIXELS_MIN;
      if (!hasMoved) return;
      this.draft = [Math.min(x, start[0]), Math.min(y, start[1]), Math.max(x, start[0]), Math.max(y, start[1])];
      this.draw();
    });
    listen("pointerup", () => {
      listening.abort();
      const wasShown = changes === this.#changes && pane.querySelector("image").hasAttribute("href");
      if (hasMoved) this.endDraft(wasShown);
      if (hasMoved && !wasShown) this.onBoxRefused();
      if (!hasMoved && !pans) this.onSelect(this.#areaAt(start));
    });
    listen("pointercancel", () => {
      listening.abort();
      this.endDraft(false);
    });
  }
}
