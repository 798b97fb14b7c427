/** Tests the delayed network of the benchmarks. A busy machine cannot break the lower bound that it checks. */
import { runWithRoundTrip } from '../../../tools/hosts/slow-loopback.ts';
import { needs } from '../../helpers/needs.ts';

const ROUND_TRIP_MS = 200;
const DELAYED = 7;
const PROGRAM = `net.createServer().listen(7000, '127.0.0.2', () => {
  const startMs = performance.now();
  net.connect(7000, '127.0.0.2', () => process.exit(performance.now() - startMs >= ${ROUND_TRIP_MS} ? ${DELAYED} : 0));
})`;

needs(
  'cc',
  'ip',
  'tun',
)("a TCP handshake takes the round trip, and the program's exit code is returned", async (t) => {
  t.is(await runWithRoundTrip(ROUND_TRIP_MS, ['--eval', PROGRAM]), DELAYED);
});
