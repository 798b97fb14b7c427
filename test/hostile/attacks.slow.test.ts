/**
 * A short version of `npm run hostile`. It runs attacks on a local cluster while well-behaved clients use it. No node
 * may crash or hang, every request must get its documented reply, and no acknowledged write may be lost. Timings are
 * not checked. It uses port 27000.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { Prng } from '../../src/base/prng.ts';
import { judgeHistories } from '../../tools/chaos/judging.ts';
import { loadFailures } from '../../tools/chaos/report.ts';
import { patience, Tally } from '../../tools/hostile/attack.ts';
import { attacks } from '../../tools/hostile/attacks/index.ts';
import { startTargets } from '../../tools/hostile/targets.ts';
import { SEED } from '../helpers/seed.ts';

/** These attacks are skipped, because they are slow or other tests cover them. */
const long =
  'calm http-slow gossip-connections lengths cut-silence strangers byte-a-second stuck-peers never-read-large read-byte-a-second many-strangers endless-bodies tampered-links tls-hellos tls-refused';
const SIZES = { seconds: 0.2, connections: 100, requests: 2000, share: 0.1 };

patience.hangMs = 30_000;
patience.lateMs = 30_000;

const folder = mkdtempSync(join(tmpdir(), 'keyval-hostile-'));
const targets = await startTargets({ folder, port: 27_000, rate: 100, seed: SEED, timeoutMs: 30_000 });
const { cluster, lone, load, order } = targets;
await load.begin();

test.after.always(async () => {
  await targets[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true });
});

for (const { name, does, run } of attacks.filter((attack) => !long.split(' ').includes(attack.name))) {
  test.serial(`nodes keep serving well-behaved clients during the attack '${name}'`, async (t) => {
    const tally = new Tally();
    // Each attack gets its own random stream, so that the attacks use different session IDs.
    await run({ ...order, ...SIZES, random: new Prng(SEED).fork(name), tally });
    t.log(`${does} (seed ${SEED}, ${tally.attempts} attempts)`);
    t.true(tally.attempts > 0);
    t.deepEqual(tally.findings.texts, []);
    t.is(tally.hangs, 0);
    t.true([...cluster.nodes, ...lone.nodes].every(({ isUp }) => isUp));
    t.deepEqual([...cluster.complaints, ...lone.complaints], []);
    t.deepEqual((await load.figures()).errors, []);
  });
}

test.serial(
  'after all attacks, the recorded operations of well-behaved clients show no lost or inconsistent data',
  async (t) => {
    const recorded = await load.rest();
    t.deepEqual(loadFailures(recorded, await judgeHistories(recorded.histories)), []);
  },
);
