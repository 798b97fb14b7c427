/**
 * Registers all fuzz targets by name. Targets that parse frames use the recorded frames in test/protocol/golden/ as
 * seed inputs. The saved corpus adds more seeds. It has a file for some targets, with one hex-encoded input per line.
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Target } from '../target.ts';
import { bulkTarget } from './bulk.ts';
import { clientTarget } from './client.ts';
import { codecsTarget } from './codecs.ts';
import { coordinationTarget } from './coordination.ts';
import { decoderTarget } from './decoder.ts';
import { entriesTarget } from './entries.ts';
import { loginTarget } from './login.ts';
import { peerTarget } from './peer.ts';
import { requestsTarget } from './requests.ts';
import { inlineTarget, respTarget } from './resp.ts';
import { snapshotTarget } from './snapshot.ts';
import { storeTarget } from './store.ts';
import { textsTarget } from './texts.ts';
import { packedTarget, patchTarget } from './values.ts';

const golden = fileURLToPath(new URL('../../../test/protocol/golden/', import.meta.url));

function goldenFrames(): Uint8Array[] {
  return readdirSync(golden, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.hex'))
    .sort()
    .map((name) => new Uint8Array(Buffer.from(readFileSync(join(golden, name), 'latin1').replace(/\s/g, ''), 'hex')));
}

function savedCorpus(name: string): Uint8Array[] {
  const file = new URL(`../../../test/tools/fuzz/corpus/${name}.hex`, import.meta.url);
  const lines = existsSync(file) ? readFileSync(file, 'latin1').trim().split('\n') : [];
  return lines.map((line) => new Uint8Array(Buffer.from(line, 'hex')));
}

const makers: Readonly<Record<string, (seeds: readonly Uint8Array[]) => Target>> = {
  decoder: decoderTarget,
  codecs: codecsTarget,
  texts: textsTarget,
  bulk: bulkTarget,
  login: loginTarget,
  requests: requestsTarget,
  peer: peerTarget,
  entries: entriesTarget,
  snapshot: snapshotTarget,
  store: storeTarget,
  client: clientTarget,
  coordination: coordinationTarget,
  resp: respTarget,
  inline: inlineTarget,
  packed: packedTarget,
  patch: patchTarget,
};

export const targetNames: readonly string[] = Object.keys(makers);

/** Creates the targets with the given names. */
export function targets(names: readonly string[]): Target[] {
  const seeds = goldenFrames();
  return names.map((name) => {
    const target = (makers[name] as (typeof makers)[string])(seeds);
    return { ...target, seeds: [...target.seeds, ...savedCorpus(name)] };
  });
}
