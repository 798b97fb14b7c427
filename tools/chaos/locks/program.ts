/** The entry point of a client process in the chaos lock scenario. Its loops compete for a few locks. */
import { Prng } from '../../../src/base/prng.ts';
import { runClientProcess } from './client-process.ts';
import { HeldClaims } from './held-claims.ts';
import { LockLoop } from './loop.ts';

await runClientProcess(async (client, journal, { name, leaseMs, loops, hotKeys, seed }, { signal, reportGrant }) => {
  const held = new HeldClaims(reportGrant);
  const random = new Prng(seed).fork(name);
  const running = Array.from({ length: loops }, (_, index) => {
    const owner = `${name}/${index + 1}`;
    return new LockLoop({ client, journal, held, random: random.fork(owner), owner, leaseMs, hotKeys }).run(signal);
  });
  await Promise.all(running);
  await held.settle();
});
