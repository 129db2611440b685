// Looks an image up by its hashes, which are computed here: the image itself stays on the device until its owner sends it.
"use strict";

const PIXELS_MAX = 100_000_000;
const BYTES_MAX = 192 * 2 ** 20;
const TAG = "facechain/pixels/v1";

// SHA-256 (FIPS 180-4), for pages that came without TLS: browsers offer their own, faster version only to secure pages.
const { constants, start } = (() => {
  const primes = [];
  for (let number = 2; primes.length < 64; number++) {
    if (primes.every((prime) => number % prime)) primes.push(number);
  }
  const fraction = (root) => Math.floor((root - Math.floor(root)) * 2 ** 32) | 0;
  return { constants: Int32Array.from(primes, (prime) => fraction(Math.cbrt(prime))), start: primes.slice(0, 8).map((prime) => fraction(Math.sqrt(prime))) };
})();

function sha256(data) {
  const length = ((data.length + 72) >> 6) << 6;
  const padded = new Uint8Array(length);
  padded.set(data);
  padded[data.length] = 0x80;
  const view = new DataView(padded.buffer);
  view.setUint32(length - 8, Math.floor(data.length / 2 ** 29));
  view.setUint32(length - 4, (data.length << 3) >>> 0);
  const state = Int32Array.from(start);
  const words = new Int32Array(64);
  const turn = (word, by) => (word >>> by) | (word << (32 - by));
  for (let at = 0; at < length; at += 64) {
    for (let i = 0; i < 16; i++) words[i] = view.getInt32(at + 4 * i);
    for (let i = 16; i < 64; i++) {
      const early = words[i - 15];
      const late = words[i - 2];
      words[i] = words[i - 16] + (turn(early, 7) ^ turn(early, 18) ^ (early >>> 3)) + words[i - 7] + (turn(late, 17) ^ turn(late, 19) ^ (late >>> 10));
    }
    let [a, b, c, d, e, f, g, h] = state;
    for (let i = 0; i < 64; i++) {
      const first = (h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + ((e & f) ^ (~e & g)) + constants[i] + words[i]) | 0;
      const second = ((turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      h = g; g = f; f = e; e = (d + first) | 0; // one after another: a list would cost ten times as much
      d = c; c = b; b = a; a = (first + second) | 0;
    }
    state[0] += a; state[1] += b; state[2] += c; state[3] += d;
    state[4] += e; state[5] += f; state[6] += g; state[7] += h;
  }
  return Array.from(state, (word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
}

async function hash(data) {
  if (!globalThis.crypto?.subtle) return sha256(data);
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", data));
  return Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

// Whether a canvas may show less than the file holds: 16 bits, or further frames. Then only the file's hash is used.
function mayHoldMore(bytes) {
  const text = (at, length) => String.fromCharCode(...bytes.subarray(at, at + length));
  if (text(0, 4) === "RIFF") return text(12, 4) === "VP8X" && (bytes[20] & 2) !== 0;
  if (text(4, 4) === "ftyp") return text(8, 56).includes("avis");
  if (text(1, 3) !== "PNG") return ["GIF", "II*", "MM\0"].includes(text(0, 3));
  const view = new DataView(bytes.buffer);
  for (let at = 8; at + 8 <= bytes.length && text(at + 4, 4) !== "IDAT"; at += 12 + view.getUint32(at)) {
    if (text(at + 4, 4) === "acTL") return true;
  }
  return bytes[24] > 8;
}

// The pixel hash of an opaque still (docs/protocol.md, "Images"); null for other images, and what the browser cannot show.
async function pixelHash(file) {
  if (mayHoldMore(new Uint8Array(await file.arrayBuffer()))) return null;
  const picture = await createImageBitmap(file, { colorSpaceConversion: "none", premultiplyAlpha: "none" }).catch(() => null);
  if (!picture || picture.width * picture.height > PIXELS_MAX) return null;
  const { width, height } = picture;
  const canvas = document.createElement("canvas");
  canvas.width = width;
  canvas.height = height;
  const paper = canvas.getContext("2d", { willReadFrequently: true });
  paper.drawImage(picture, 0, 0);
  const samples = paper.getImageData(0, 0, width, height).data;
  const head = 1 + TAG.length + 8;
  const data = new Uint8Array(head + 3 * width * height);
  data[0] = TAG.length;
  data.set(new TextEncoder().encode(TAG), 1);
  new DataView(data.buffer).setUint32(head - 8, width);
  new DataView(data.buffer).setUint32(head - 4, height);
  for (let from = 0, to = head; from < samples.length; from += 4, to += 3) {
    if (samples[from + 3] !== 255) return null; // a canvas rounds the colours of transparent pixels
    data[to] = samples[from];
    data[to + 1] = samples[from + 1];
    data[to + 2] = samples[from + 2];
  }
  return hash(data);
}

async function lookUp(file) {
  if (file.size > BYTES_MAX) throw new Error("too large to be registered");
  const pixels = await pixelHash(file).catch(() => null);
  const hashes = [pixels, await hash(new Uint8Array(await file.arrayBuffer()))].filter(Boolean);
  const root = document.documentElement.dataset.root;
  const answer = await fetch(`${root}v1/look-ups`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ hashes }),
  });
  if (!answer.ok) throw new Error(answer.statusText);
  return { found: (await answer.json()).images.find((image) => image.claims > 0), knowsPixels: pixels !== null };
}

// The words for each value of `registered_as`, which is null if the node has pruned the registration.
const KINDS = {
  "generated": "AI-generated",
  "partly-generated": "partly AI-generated",
  "replaced-faces": "a photograph with replaced faces",
  "covered-faces": "a photograph with covered faces",
};

function describe(found, knowsPixels) {
  // The file's own hash misses an image of an encrypted batch, and one that was saved again.
  if (!found && !knowsPixels) return "This file was not found by its hash, and your browser cannot look up its pixels. Check it to find out.";
  if (!found) return "This exact image is not registered here. It may still be an edited copy or carry a mark, so check it to find out.";
  if (found.result === "withdrawn") return "The registration of this exact image was withdrawn. Check it to see why. ";
  if (found.result === "disputed") return "The registration of this exact image is disputed. Check it to see why. ";
  const kind = KINDS[found.registered_as];
  return `This exact image is registered here${kind ? ` as ${kind}` : ""}. Check it to see who registered it. `;
}

for (const form of document.querySelectorAll("form[data-detect]")) {
  const input = form.querySelector("input[type=file]");
  const said = form.querySelector("[role=status]");
  const ask = async () => {
    const [file] = input.files;
    said.textContent = "";
    if (!file || /\.(fcproof|fcabsence|json)$/i.test(file.name)) return;
    said.textContent = "Looking up the image by its hash…";
    try {
      const { found, knowsPixels } = await lookUp(file);
      if (file !== input.files[0]) return;
      said.textContent = describe(found, knowsPixels);
      if (found && !("detectOnly" in document.documentElement.dataset)) {
        const link = document.createElement("a");
        link.href = `${document.documentElement.dataset.root}image/${found.hash}`;
        link.textContent = "See the registration";
        said.append(link);
      }
    } catch {
      said.textContent = "The image could not be looked up by its hash.";
    }
  };
  input.addEventListener("change", ask);
}
