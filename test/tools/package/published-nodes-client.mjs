/** The application of published-nodes.slow.test.ts. It runs one step against `KEYVAL_ENDPOINTS`, and throws if it fails. */
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { connect } from 'keyval';

const MIB = 1024 * 1024;
const LARGE = 'large'.repeat(MIB / 2);
const kv = await connect(process.env.KEYVAL_ENDPOINTS, {
  tls: { caFile: process.env.KEYVAL_TLS_CA },
  timeoutMs: 120_000,
  leaseMs: 30_000,
});

const steps = {
  async write() {
    const require = createRequire(import.meta.url);
    for (const name of ['client', 'testing', 'vine']) require(`keyval/${name}`);
    const mirror = await kv.mirror('fenced');
    await kv.lock('fenced', (lock) => kv.put('fenced', 'value', { fence: lock }));
    await mirror.sync();
    assert.equal(mirror.get('fenced'), 'value');
    await kv.put('large', LARGE);
  },

  /** Writes 400 MiB to keys that hold about 50 MiB, so a node that retains its garbage outgrows its size. */
  async churn() {
    for (const [bytes, writes, loops] of [
      [100, 20_000, 64],
      [40_000, 2500, 64],
      [300_000, 350, 32],
      [1_500_000, 70, 8],
      [8 * MIB, 12, 2],
    ]) {
      const value = 'v'.repeat(bytes);
      const keys = Math.ceil((10 * MIB) / bytes);
      let written = 0;
      const loop = async () => {
        while (written < writes) await kv.put(`${bytes}/${written++ % keys}`, value);
      };
      await Promise.all(Array.from({ length: loops }, loop));
    }
  },

  async read() {
    assert.equal(await kv.get('fenced'), 'value');
    assert.ok((await kv.get('large')) === LARGE, 'the large value is intact');
  },
};

try {
  for (const step of process.argv.slice(2)) await steps[step]();
} finally {
  await kv.close();
}
