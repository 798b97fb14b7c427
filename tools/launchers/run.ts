/** `npm run launchers`: checks that one stop is graceful under npm, a shell and pm2, and as process 1. */
import { KeyvalError } from '../../src/errors.ts';
import { buildEntry } from '../cluster/checkout.ts';
import { integer, runTool, someOf } from '../options.ts';
import { LAUNCHERS, tryLauncher } from './launchers.ts';
import { reportStops } from './rounds.ts';

await runTool(
  {
    name: 'launchers',
    about:
      'Stops nodes under load, and fails if a stop is abrupt or loses a write. Requires Linux and the npm registry.',
    options: {
      only: someOf('launchers', LAUNCHERS),
      stops: integer('stops under each launcher', 20),
      nodes: integer('nodes, which all stop together', 1, 1, 9),
      killTimeout: integer("pm2's kill timeout in milliseconds, instead of its default of 1600", null),
    },
  },
  async ({ only, ...options }) => {
    const interrupted = new AbortController();
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
      process.on(signal, () => interrupted.abort(new KeyvalError('KV_CLOSED', 'interrupted')));
    const trial = { ...options, entry: await buildEntry(), signal: interrupted.signal };
    let exitCode = 0;
    for (const launcher of only) if (!reportStops(launcher, await tryLauncher(launcher, trial))) exitCode = 1;
    return exitCode;
  },
);
