/**
 * `npm run bench -- release`: builds the newest release from the git history, and runs parts of other suites with
 * `--against` that build. It reports the ratios without judging them, because they depend on the machine's load.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { unlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { flag, runTool, someOf, usage } from '../options.ts';
import { extract, NEWEST_RELEASE } from '../upgrade/versions.ts';
import { prepareRun } from './store/systems.ts';

/** For each suite, the options that select its measurements, and their sizes in a full and in a quick run. */
const PARTS = {
  cluster: {
    selection: '--cases mix-64,lock-64,lock-callback-64',
    full: '--starts 3 --pairs 4 --seconds 0.5 --warm-up 2',
    quick: '--starts 2 --pairs 1 --seconds 0.05 --warm-up 0.05 --keys 100',
  },
  redis: {
    selection: '--connections pool,pipeline',
    full: '--seconds 0.5',
    quick: '--rounds 1 --seconds 0.05 --warm-up 0.05 --keys 100',
  },
  store: { selection: '--groups kill', full: '--rounds 3', quick: '--rounds 1 --keys 1000' },
} as const;

await runTool(
  {
    name: 'bench -- release',
    about: 'Compares this checkout with the newest release. Needs Linux, npm, the git history and redis-server.',
    options: {
      suites: someOf('the suites to run', Object.keys(PARTS) as (keyof typeof PARTS)[]),
      quick: flag('only check that the comparison works, with runs that are too short for meaningful figures'),
    },
  },
  async ({ suites, quick }) => {
    const release = await extract(NEWEST_RELEASE, prepareRun(tmpdir()), ['.']).catch((error: Error) => {
      throw usage(error.message);
    });
    // The release's build checks the digests of libraries, so it needs the versions of its own lock file.
    unlinkSync(join(release.root, 'node_modules'));
    execFileSync(process.execPath, ['tools/set-up.mjs', '--without-dev'], { cwd: release.root, stdio: 'inherit' });
    console.log(
      `"The other checkout" is release ${NEWEST_RELEASE}. A ratio divides this checkout's figure by the other's.`,
    );
    for (const suite of suites) {
      const part = PARTS[suite];
      const command = `${suite} ${part.selection} ${quick ? part.quick : part.full}`;
      console.log(`\n## ${command}\n`);
      const args = [join(import.meta.dirname, 'run.ts'), ...command.split(' '), '--against', release.root];
      const child = spawn(process.execPath, args, { stdio: 'inherit' });
      process.once('exit', () => child.kill());
      const [code] = await once(child, 'exit');
      if (code !== 0) return code ?? 1;
    }
    return 0;
  },
);
