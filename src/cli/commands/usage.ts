/** `keyval usage` shows which prefixes and keys take up the cluster's memory. */
import { counted } from '../../base/counted.ts';
import { printable } from '../../base/printable.ts';
import { bytesText } from '../../base/quantities.ts';
import { quotasOfUsage } from '../../client/admin/quota-use.ts';
import { USAGE_LIMIT, type UsageDocument, usageDocument } from '../../documents/usage-json.ts';
import { ExitCode } from '../../errors.ts';
import { quotaTable } from '../policy/quota-table.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { keyOf } from '../shared/key.ts';
import { oneLine, printReport } from '../shared/output.ts';
import { quoteForShell } from '../shared/shell.ts';
import { note } from '../shared/streams.ts';
import { joinParagraphs, table } from '../shared/table.ts';

export const usage: Command = {
  name: 'usage',
  operands: ['PREFIX'],
  optionalOperands: 1,
  summary: 'show the keys and bytes by prefix, and the largest keys',
  details:
    'The primaries count their keys, and send no values. BYTES is the length of the keys and values, without replicas and overhead. NO TTL is the share of those bytes that never expires. If quotas apply to the keys, their use is shown too. It includes the previous values of a history, which are under .keyval-history/. The command requires the read permission for PREFIX. The exit code is 1 if some partitions could not be counted.',
  options: {
    delimiters: valueOption('the characters that end a prefix', '/:'),
    limit: valueOption('number of top-level prefixes to list; large ones are always listed', `${USAGE_LIMIT.default}`),
    'base64-key': flag('decode PREFIX from base64, for binary keys'),
  },
  examples: [
    ['keyval usage', 'find what fills the cluster'],
    ["keyval usage '{shop}/'", 'look inside one prefix'],
    ['keyval usage --delimiters _-', 'group keys such as session_81 and seat-12'],
  ],
  async run({ operands: [operand = ''], values, format }) {
    const prefix = Buffer.from(operand && keyOf(operand, values));
    const limit = values.integerInRange('limit', 1, USAGE_LIMIT.max);
    const delimiters = values.text('delimiters');
    const bytes = delimiters === undefined ? undefined : Buffer.from(delimiters);
    if (operand.endsWith('*')) note('PREFIX is not a pattern, so its * matches only a literal *');
    if (operand.includes('\\x')) note('PREFIX has no escapes; pass binary bytes with --base64-key');
    const document = await withAnyCluster(values, async (client) => {
      const found = await client.admin().usage(prefix, bytes);
      return usageDocument(found, limit, await quotasOfUsage(client.admin(), found));
    });
    await printReport(format, document, usageText(document, delimiters));
    return document.complete ? ExitCode.ok : ExitCode.error;
  },
};

export function usageText(document: UsageDocument, delimiters?: string): string {
  const { total, prefixes, other, largestKeys, missing, quotas = [] } = document;
  const gaps = missing.map(({ node, partitions, code, message }) =>
    printable(
      `Incomplete: could not count ${counted(partitions, 'partition')}${node === null ? '' : ` of ${node}`}: ${code}: ${message}`,
    ),
  );
  if (total.keys === 0) return joinParagraphs([gaps.join('\n') || 'No keys were found.', quotaTable(quotas)]);
  const row = ({ keys, bytes, bytesWithoutTtl, estimated }: typeof other, name: string): string[] => [
    ...[bytesText(bytes), keys.toLocaleString('en-US')].map((cell) => (estimated ? `~${cell}` : cell)),
    ...[bytes / total.bytes, bytesWithoutTtl / bytes].map((share) => `${Math.round(100 * share)}%`),
    name,
  ];
  const keyRows = largestKeys.map(({ key, key64, bytes, hasTtl, truncated }) => [
    bytesText(bytes),
    hasTtl ? 'yes' : 'no',
    oneLine(decodeName(key, key64)) + (truncated ? '…' : ''),
  ]);
  return joinParagraphs([
    table([
      ['BYTES', 'KEYS', 'SHARE', 'NO TTL', 'PREFIX'],
      ...prefixes.map((one) => row(one, '  '.repeat(one.depth) + oneLine(decodeName(one.prefix, one.prefix64)))),
      ...(other.keys > 0 && prefixes.length > 0 ? [row(other, '(other keys)')] : []),
      row({ ...total, estimated: false }, '(total)'),
    ]),
    prefixes.some(({ estimated }) => estimated) ? '~ marks an estimate. Pass that prefix to get its exact total.' : '',
    table([['BYTES', 'TTL', 'LARGEST KEYS'], ...keyRows]),
    quotaTable(quotas),
    suggestNextStep(document, delimiters),
    gaps.join('\n'),
  ]);
}

function suggestNextStep({ prefixes: [first], other }: UsageDocument, delimiters: string | undefined): string {
  if (first === undefined || other.bytes > first.bytes)
    return "To group the keys differently, add an option such as --delimiters '_-.' or --limit 100.";
  const bytes = decodeName(first.prefix, first.prefix64);
  const isPlain = oneLine(bytes) === first.prefix && !first.prefix.startsWith('-');
  const operand = isPlain ? quoteForShell(bytes.toString()) : `--base64-key ${bytes.toString('base64')}`;
  const option = delimiters === undefined ? '' : ` --delimiters=${quoteForShell(printable(delimiters))}`;
  return `To look inside a prefix: keyval usage ${operand}${option}`;
}

function decodeName(text: string | undefined, base64 = ''): Buffer {
  return text === undefined ? Buffer.from(base64, 'base64') : Buffer.from(text);
}
