/** The configuration of knip, which finds unused files, exports and dependencies. */
import { readFileSync } from 'node:fs';

const { scripts } = JSON.parse(readFileSync(new URL('package.json', import.meta.url), 'utf8'));
/** knip does not understand `exec node FILE`, so the programs of the scripts are listed for it. */
const programs = Object.values(scripts).join(' ').match(/(?:tools|native-free-bench)\/\S+\.ts/g) ?? [];

export default {
  entry: [
    ...programs.filter((path) => path !== 'tools/build.ts'),
    'src/{index,client,vine}.ts',
    'src/testing/index.ts',
    'src/adapters/{express-rate-limit,express-session,keyv,unstorage}.ts',
    'src/cli/{keyval,keyval-node}.ts',
    'src/ui/app.{tsx,css}',
    'src/{entry,cli/bin}/*.js',
    'examples/**/*.{ts,js,mjs}',
    // Threads and child processes that are started by a computed path.
    'src/cli/lock/end-job.ts',
    'test/adapters/support/{express-app,keyv-suite}.ts',
    'src/io/{store,threads}/worker.ts',
    'tools/bench/store/store-bench.ts',
    'tools/bench/coordination/{coordination-bench,watchers}.ts',
    'tools/bench/{bench,dashboard,echo,eviction,keyval,peers,loop-probe}.ts',
    'tools/{ci,smoke,ci/missing-packages,mutants/seeds,package/wait-ready,upgrade/program}.ts',
    'tools/transports/*.ts',
  ],
  project: ['{src,test,tools,examples,native-free-bench}/**/*.{ts,tsx,js,mjs}'],
  ignoreExportsUsedInFile: true,
  // Tests run optional system programs, and some constants deliberately have two names.
  exclude: ['binaries', 'duplicates'],
  // These are loaded through createRequire or a path in node_modules.
  ignoreDependencies: ['@typescript/typescript6', 'js-yaml', 'redlock', 'rollup-plugin-dts', 'typedoc-plugin-missing-exports'],
};
