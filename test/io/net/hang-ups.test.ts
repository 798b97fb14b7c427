/** Many real connections that end at the same time. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setImmediate as nextRound } from 'node:timers/promises';
import test from 'ava';
import { listen } from '../../../src/io/net/acceptor.ts';
import { HANG_UPS_PER_ROUND } from '../../../src/io/net/hang-ups.ts';

const CONNECTIONS = 8 * HANG_UPS_PER_ROUND;

for (const [end, code] of [
  ['resetAndDestroy', 'ECONNRESET'],
  ['destroy', undefined],
] as const) {
  test.serial(
    `when many clients disconnect at the same time with ${end}(), the server handles only a few disconnects per event-loop iteration`,
    async (t) => {
      const reasons: unknown[] = [];
      const acceptor = await listen({ host: '127.0.0.1', port: 0 }, (channel) => ({
        received: (chunk) => void channel.write(chunk),
        drained: () => undefined,
        ended: (error: NodeJS.ErrnoException | null) => reasons.push(error?.code),
      }));
      t.teardown(() => acceptor.close());
      const sockets = Array.from({ length: CONNECTIONS }, () => connect(acceptor.address));
      for (const socket of sockets) socket.write('\0');
      await Promise.all(sockets.map((socket) => once(socket, 'data')));
      for (const socket of sockets) socket[end]();
      let most = 0;
      while (reasons.length < CONNECTIONS) {
        const before = reasons.length;
        await nextRound();
        most = Math.max(most, reasons.length - before);
      }
      t.true(most <= 3 * HANG_UPS_PER_ROUND, `${most} in one round`);
      t.deepEqual(reasons, Array(CONNECTIONS).fill(code));
    },
  );
}
