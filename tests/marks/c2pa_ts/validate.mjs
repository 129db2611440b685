// Validates the C2PA manifests of the named files with c2pa-ts, and prints one line of JSON for each.
// Run it in the folder in which package.json was installed: node --input-type=module - FILE... < validate.mjs
import "reflect-metadata";
import { readFile } from "node:fs/promises";
import { createAsset } from "@trustnxt/c2pa-ts/asset";
import { SuperBox } from "@trustnxt/c2pa-ts/jumbf";
import { ManifestStore } from "@trustnxt/c2pa-ts/manifest";

for (const name of process.argv.slice(2)) {
  const asset = await createAsset(new Uint8Array(await readFile(name)));
  const store = ManifestStore.read(SuperBox.fromBuffer(await asset.getManifestJUMBF()));
  const { isValid, statusEntries } = await store.validate(asset);
  const codes = (success) => statusEntries.filter((entry) => entry.success === success).map((entry) => entry.code);
  console.log(JSON.stringify({ valid: isValid, passed: codes(true), failed: codes(false) }));
}
