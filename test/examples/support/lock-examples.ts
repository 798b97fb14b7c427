/** Finds the lock examples in the manual, and lists what each of them must do. */
import { type CodeBlock, codeBlocks, manualPages } from '../../helpers/manual.ts';

export interface PrintedExample extends CodeBlock {
  readonly page: string;
}

export interface LockExample {
  readonly page: string;
  /** Text that appears in this lock example and in no other on the page. */
  readonly marker: string;
  /** The keys that it locks, starting with the first. */
  readonly locks: readonly [string, ...string[]];
  /** The number of writes that it sends. It is tested with the lock lost before each of them. */
  readonly writes: number;
  /** Matches a write on the wire, if that is not one of the usual write opcodes. */
  readonly writeRequest?: RegExp;
  /** All keys and values after a run with the lock free. PERIOD stands for the number of a `oncePer` period. */
  readonly result: Readonly<Record<string, RegExp>>;
  /** Its exit code if the lock is busy. By default it waits. */
  readonly busyExitCode?: number;
  /** It waits for the lock again after a loss. By default it fails. */
  readonly campaignsAgain?: true;
  /** It holds the lock long after its work is done. */
  readonly keepsLock?: true;
  /** It runs until SIGTERM, which the test sends when its output matches this pattern. */
  readonly stopAfter?: RegExp;
}

const CURL_HTTP_ERROR = 22;
const LOCK_BUSY = 6;

export const LEADER: LockExample = {
  page: 'docs/guide/recipes.md',
  marker: 'shop.lead(',
  locks: ['{shop}/indexer'],
  writes: 2,
  writeRequest: /ATOM|PUTK/,
  result: { '{shop}/indexer/round': /^0$/ },
  stopAfter: /round 0/,
  campaignsAgain: true,
};

export const LOCK_EXAMPLES: readonly LockExample[] = [
  { page: 'README.md', marker: 'lock nightly', locks: ['nightly'], writes: 0, result: {} },
  {
    page: 'README.md',
    marker: "'invoices'",
    locks: ['{shop}/invoices'],
    writes: 1,
    result: { '{shop}/total': /^12$/ },
  },
  { page: 'docs/guide/tutorial.md', marker: "'counter'", locks: ['counter'], writes: 1, result: { counter: /^1$/ } },
  {
    page: 'docs/reference/cli.md',
    marker: 'put nightly done',
    locks: ['nightly'],
    writes: 1,
    result: { nightly: /^done$/ },
    busyExitCode: LOCK_BUSY,
  },
  { page: 'docs/reference/cli.md', marker: '--limit 4', locks: ['gpu'], writes: 0, result: {} },
  {
    page: 'docs/reference/cli.md',
    marker: '--once-per 24h',
    locks: ['daily-report'],
    writes: 2,
    result: { 'daily-report/once{daily-report}/86400000-PERIOD/.keep': /^done$/ },
  },
  {
    page: 'docs/guide/fencing.md',
    marker: "'orders'",
    locks: ['{shop}/orders'],
    writes: 3,
    result: { '{shop}/orders': /itself$/, '{shop}/total': /^12$/, '{shop}/count': /^1$/ },
  },
  {
    page: 'docs/guide/mixed-applications.md',
    marker: 'shop.lock(',
    locks: ['{shop}/orders'],
    writes: 1,
    result: { '{shop}/total': /^1$/ },
  },
  {
    page: 'docs/reference/http.md',
    marker: '/lock/app/job',
    locks: ['app/job'],
    writes: 1,
    writeRequest: /(?:PUT|POST|DELETE) \/kv/,
    result: { 'app/job': /^done$/ },
    busyExitCode: CURL_HTTP_ERROR,
  },
  {
    page: 'docs/guide/locks.md',
    marker: "'account'",
    locks: ['{shop}/account'],
    writes: 1,
    result: { '{shop}/account': /^10$/ },
  },
  {
    page: 'docs/guide/locks.md',
    marker: "'sent'",
    locks: ['{shop}/invoices'],
    writes: 3,
    result: { '{shop}/invoices/1': /^sent$/, '{shop}/invoices/2': /^sent$/, '{shop}/invoices/3': /^sent$/ },
  },
  {
    page: 'docs/guide/locks.md',
    marker: 'checkOut',
    locks: ['carts/ada'],
    writes: 1,
    result: { 'carts/ada': /^ordered$/ },
  },
  {
    page: 'docs/guide/locks.md',
    marker: "'reminder'",
    locks: ['reminder'],
    writes: 1,
    result: { reminder: /^mailed$/ },
  },
  {
    page: 'docs/guide/locks.md',
    marker: "'sitemap'",
    locks: ['sitemap'],
    writes: 1,
    result: { sitemap: /^<urlset\/>$/ },
    busyExitCode: 0,
  },
  {
    page: 'docs/guide/locks.md',
    marker: "'vans/7'",
    locks: ['{shop}/couriers/ada', '{shop}/vans/7'],
    writes: 1,
    writeRequest: /ATOM|PUTK/,
    result: { '{shop}/tours/north': /^Ada drives van 7$/ },
  },
  {
    page: 'docs/guide/idempotency.md',
    marker: 'handleWebhook',
    locks: ['webhooks/evt_abc/.keep'],
    writes: 2,
    result: { 'webhooks/evt_abc/.keep': /^done$/ },
  },
  { page: 'docs/reference/locks.md', marker: "'watched'", locks: ['watched'], writes: 0, result: {} },
  {
    page: 'docs/guide/locks.md',
    marker: 'hangBudgetMs',
    locks: ['report'],
    writes: 1,
    result: { report: /^12499997500000$/ },
  },
  {
    page: 'docs/reference/locks.md',
    marker: "'catalogue'",
    locks: ['catalogue'],
    writes: 1,
    result: { catalogue: /^first edition$/ },
  },
  {
    page: 'docs/reference/locks.md',
    marker: "'balance'",
    locks: ['balance'],
    writes: 1,
    writeRequest: /ULKK/,
    result: { balance: /^10$/ },
  },
  { page: 'docs/guide/locks.md', marker: "'orders'", locks: ['orders'], writes: 1, result: { orders: /^saved$/ } },
  { page: 'docs/reference/locks.md', marker: "'stuck'", locks: ['stuck'], writes: 0, result: {} },
  {
    page: 'docs/guide/ephemeral-keys.md',
    marker: 'kv.register(',
    locks: ['svc/api/host-1'],
    writes: 1,
    stopAfter: /^registered$/m,
    writeRequest: /ATOM/,
    result: {},
  },
  {
    page: 'docs/guide/ephemeral-keys.md',
    marker: "'indexer'",
    locks: ['indexer'],
    writes: 1,
    writeRequest: /ATOM/,
    result: {},
  },
  { page: 'docs/guide/migrating.md', marker: "'report'", locks: ['report'], writes: 1, result: { report: /^made/ } },
  {
    page: 'docs/guide/recipes.md',
    marker: '0 3 * * *',
    locks: ['nightly'],
    writes: 1,
    result: { nightly: /UTC/ },
    busyExitCode: LOCK_BUSY,
    keepsLock: true,
  },
  LEADER,
  {
    page: 'docs/guide/recipes.md',
    marker: 'shop.semaphore(',
    locks: ['{shop}/gpu'],
    writes: 1,
    result: { '{shop}/gpu/output/0': /^rendered$/ },
  },
  {
    page: 'docs/guide/recipes.md',
    marker: 'shop.oncePer(',
    locks: ['{shop}/digest'],
    writes: 3,
    result: { '{shop}/digest/latest': /^news of day \d+$/, '{shop}/digest/once/86400000-PERIOD/.keep': /^done$/ },
  },
];

/**
 * Matches code that takes a keyval lock through the client, the command line or HTTP. `provider.register` belongs to
 * OpenTelemetry.
 */
export const TAKES_LOCK: RegExp =
  /(?<!\b(?:app|provider))\.(?:lock|tryLock|register|semaphore|lead|oncePer)\(|\bwebhooks\.idempotent\(|\bkeyval lock |\/lock\//;

/**
 * Returns every lock example of the manual. In a list of independent commands, each line is an example. A unit test is
 * not one, because no other client can reach the locks of its `testCluster`. test/docs.slow.test.ts runs those.
 * The Python lock has its own tests, in test/examples/redis-lock.slow.test.ts, and the example that needs
 * PostgreSQL in test/adapters/postgres.slow.test.ts.
 */
export function printedLockExamples(): PrintedExample[] {
  return manualPages()
    .flatMap((page) => codeBlocks(page).map((block) => ({ page, ...block })))
    .flatMap((block) => (isCommandList(block) ? block.code.split('\n').map((code) => ({ ...block, code })) : [block]))
    .filter(({ language }) => language !== 'text' && language !== 'python')
    .filter(({ code }) => TAKES_LOCK.test(code) && !code.includes('testCluster(') && !code.includes('keyval/postgres'));
}

function isCommandList({ language, code }: CodeBlock): boolean {
  const lines = code.trimEnd().split('\n');
  return language === 'sh' && lines.every((line) => /^(?:keyval|npx|export) .*[^\\]$/.test(line));
}

export function describes({ page, marker }: LockExample, printed: PrintedExample): boolean {
  return printed.page === page && printed.code.includes(marker);
}

/** Returns the code of `example` as the manual prints it. Throws unless exactly one block matches. */
export function printed(example: LockExample): PrintedExample {
  const [first, ...others] = printedLockExamples().filter((candidate) => describes(example, candidate));
  if (first !== undefined && others.length === 0) return first;
  throw new Error(`${example.page} must have exactly one lock example that contains ${example.marker}`);
}
