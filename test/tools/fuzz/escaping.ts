/**
 * Causes an unhandled rejection and posts the inputs that the runner blames. It runs in a worker
 * thread, so that ava does not see the rejection.
 */
import { parentPort } from 'node:worker_threads';
import { catchUnhandledRejections, Runner } from '../../../tools/fuzz/engine/runner.ts';
import { plantedTarget } from './planted.ts';

catchUnhandledRejections();
const runner = new Runner({
  ...plantedTarget([]),
  inputsPerLife: 4,
  run: (input) => {
    if (input[0] === 9) void Promise.reject(new Error('nobody waits'));
    return undefined;
  },
});
const failure = await runner.run([0, 1, 2, 3, 0, 9, 5].map((first) => Uint8Array.of(first)));
parentPort?.postMessage(failure?.inputs.map((input) => [...input]) ?? []);
