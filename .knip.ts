/** The configuration of knip, which finds unused files, exports and dependencies. */
import { existsSync, readFileSync } from 'node:fs';

const manifest = (path: string) => JSON.parse(readFileSync(new URL(path, import.meta.url), 'utf8'));
/** These packages of tools/dev are run as programs or found by the compiler. */
const NOT_IMPORTED = /^(@biomejs\/biome|knip|sqlite3|@types\/.*)$/;
/**
 * The root package's files import the packages of tools/dev, which knip would report as unlisted. If one of them is no
 * longer imported, knip's hint to remove it from `ignoreDependencies` fails the run.
 */
const devPackages = Object.keys(manifest('tools/dev/package.json').devDependencies).filter((name) => !NOT_IMPORTED.test(name));

const root = {
  entry: [
    'src/{index,client,vine}.ts',
    'src/testing/index.ts',
    'src/adapters/{express-rate-limit,express-session,fastify-session,keyv,postgres,unstorage}.ts',
    'src/cli/{keyval,keyval-node}.ts',
    'src/ui/app.{tsx,css}',
    'src/{entry,cli/bin}/*.js',
    'test/**/*.test.ts',
    'examples/**/*.{ts,js,mjs}',
    // Threads and child processes that are started by a computed path.
    'src/cli/lock/end-job.ts',
    'test/tools/package/published-nodes-client.mjs',
    'test/adapters/support/{buyer,express-app,keyv-suite}.ts',
    'test/{{http,redis}/support/off-loopback,io/store/support/small-disk,raft/support/run-seeds}.ts',
    'src/io/{store,threads}/worker.ts',
    'tools/bench/{*/*-bench,watch-failover/watchers,scale/holders,growth/growth,micro/micro}.ts',
    'tools/bench/{bench,busy-key,crossover,dashboard,deadlocks,echo,eviction,fairness,healing,hot,install,keyval,longest-step,peers,redis,release,size,sizing,wait-queues}.ts',
    'tools/{ci,smoke,ci/missing-packages,counts/run,mutants/seeds,package/wait-ready}.ts',
    'tools/test/{ava.config,batch,exit-watch,loop-delay,resolver,serial,stopwatch}.ts',
    'tools/transports/*.ts',
    'tools/launchers/systemd-checks.ts',
    'tools/public-types/record.ts',
  ],
  project: ['{src,test,tools,examples,native-free-bench}/**/*.{ts,tsx,js,mjs}', '!test/tools/package/{apps,nest}/**', '!tools/docs/**'],
  // The first two are loaded through a path in node_modules.
  ignoreDependencies: ['rollup-plugin-dts', 'rollup', ...devPackages],
};

export default {
  workspaces: { '.': root },
  ignoreWorkspaces: ['tools/dev', 'tools/node'],
  // The result must not depend on whether the checkout has been built.
  ignore: existsSync(new URL('.dist', import.meta.url)) ? ['.dist/**'] : [],
  treatConfigHintsAsErrors: true,
  ignoreExportsUsedInFile: true,
  // Tests run optional system programs, and some constants deliberately have two names.
  exclude: ['binaries', 'duplicates'],
};
