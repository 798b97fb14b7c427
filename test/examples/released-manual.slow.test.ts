/** The programs and commands in the manual of the last release run unchanged with the current package. Port 26415. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { REENTRY_WARNING } from '../../tools/upgrade/programs.ts';
import { RELEASED_VERSION_4 } from '../../tools/upgrade/versions.ts';
import { commandEnvironment, install, publishedFiles, root } from '../helpers/installed-package.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { needs } from '../helpers/needs.ts';

const PORT = 26_415;
const run = promisify(execFile);
const git = async (...args: string[]): Promise<string> => (await run('git', args, { cwd: root })).stdout;

needs('git-history')(
  `the examples from the manual of release ${RELEASED_VERSION_4} run with the current code`,
  async (t) => {
    t.timeout(300_000);
    const installation = install(await publishedFiles());
    t.teardown(() => rmSync(installation, { recursive: true }));
    const cluster = await LocalCluster.on(PORT);
    t.teardown(() => cluster.close());
    const env = { ...commandEnvironment(installation), KEYVAL_ENDPOINTS: cluster.addresses.join() };
    const pages = (await git('ls-tree', '-r', '--name-only', RELEASED_VERSION_4, 'README.md', 'docs'))
      .trim()
      .split('\n');
    const count = { programs: 0, commands: 0 };
    for (const page of pages) {
      const text = await git('show', `${RELEASED_VERSION_4}:${page}`);
      for (const [, language, code = ''] of text.matchAll(/^```(\w*)\n(.*?)^```$/gms)) {
        const cwd = mkdtempSync(join(installation, 'app-'));
        if (language === 'js') {
          writeFileSync(join(cwd, 'program.js'), code.replaceAll(/127\.0\.0\.\d/g, `$&:${PORT}`));
          const { stderr } = await run(process.execPath, ['program.js'], { cwd, timeout: 20_000 });
          t.is(stderr.replace(REENTRY_WARNING, ''), '', page);
          count.programs += 1;
        }
        for (const command of (language === 'sh' && code.match(/(?<=^npx )keyval .*/gm)) || []) {
          t.not((await run('sh', ['-c', command], { cwd, env, timeout: 20_000 })).stdout, '', `${page}: ${command}`);
          count.commands += 1;
        }
      }
    }
    t.log(count);
    t.true(count.programs >= 15 && count.commands >= 8);
  },
);
