// Talks to the command that serves this page, and keeps the decoded images of the last few photographs.

const IMAGES_MAX = 6;
const images = new Map();

export async function ask(path, options) {
  const answer = await fetch(path, options).catch(() => {
    throw new Error("The facechain command is no longer running. Run it again with --review to continue. Your earlier decisions have been saved.");
  });
  if (answer.ok) return answer;
  const isJson = answer.headers.get("Content-Type")?.startsWith("application/json");
  const message = isJson ? (await answer.json()).error : await answer.text();
  throw Object.assign(new Error(message), { isOutdated: answer.status === 409 });
}

async function decoded(path) {
  const image = new Image();
  image.src = URL.createObjectURL(await (await ask(path)).blob());
  await new Promise((resolve, reject) => {
    image.onload = resolve;
    image.onerror = () => reject(new Error("The browser cannot show this image."));
  });
  return image;
}

function load(path) {
  const image = images.get(path) ?? decoded(path);
  images.delete(path);
  images.set(path, image);
  image.catch(() => images.delete(path));
  for (const [oldest, unused] of [...images].slice(0, -IMAGES_MAX)) {
    images.delete(oldest);
    unused.then(({ src }) => URL.revokeObjectURL(src), () => {});
  }
  return image;
}

async function withImages(number, answer) {
  const view = await answer.json();
  const paths = ["original", `result/${view.result}`].map((path) => `photographs/${number}/${path}`);
  return { ...view, number, images: await Promise.all(paths.map(load)) };
}

export async function getPhotograph(number) {
  return withImages(number, await ask(`photographs/${number}`));
}

// Replace all decisions about the photograph that `view` shows, and return its new view.
export async function putDecisions(view, decisions) {
  const headers = { "Content-Type": "application/json", "If-Match": `"${view.version}"` };
  const options = { method: "PUT", headers, body: JSON.stringify(decisions) };
  return withImages(view.number, await ask(`photographs/${view.number}`, options));
}
