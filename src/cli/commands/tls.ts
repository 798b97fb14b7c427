/**
 * `keyval tls init|issue FOLDER` creates a certificate authority and issues node and client certificates. It works
 * offline and does not contact the cluster.
 */
import { parseAddress } from '../../base/address.ts';
import { ExitCode } from '../../errors.ts';
import { AUTHORITY_DAYS, CertificateAuthority, type Issued } from '../../io/tls/certificate-authority.ts';
import type { Command } from '../shared/command.ts';
import { valued } from '../shared/command-line.ts';
import { formatOf, printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { table } from '../shared/table.ts';
import { usage, type Values } from '../shared/values.ts';

const actions = ['init', 'issue'];
const DAYS = 730;
const DAY_MS = 86_400_000;
/**
 * Host names that are added to every node certificate, so that `keyval` and curl can connect from the node's own
 * machine.
 */
const LOOPBACK = ['localhost', '127.0.0.1', '::1'];
/** OpenSSL matches a wildcard only if two or more labels of letters, digits and inner hyphens follow it. */
const WILDCARD_DOMAIN = /^(?!-)[a-z\d-]+(?<!-)(?:\.(?!-)[a-z\d-]+(?<!-))+$/i;
const CLIENT_FORM = /^[\w.@-]{1,64}$/;

export const tls: Command = {
  name: 'tls',
  operands: ['ACTION', 'FOLDER'],
  choices: { ACTION: actions },
  summary: `make certificates for TLS: ${actions.join(', ')}`,
  details: `tls init FOLDER: a new authority (ca.pem, ca.key), and certificates signed by it.

tls issue FOLDER: more certificates from that authority; those of the same names are renewed.

Copy ca.pem to every node and client. Keep ca.key off the nodes.`,
  options: {
    nodes: valued('a certificate for each of these hosts, as in --peers, with commas'),
    also: valued("further hosts in each node's certificate: a load balancer, the name of --join dns:"),
    clients: valued('a client certificate for each of these users, with commas'),
    days: valued('how long the certificates are valid', `${DAYS}`),
  },
  examples: [
    ['keyval tls init certs --nodes 10.0.0.1,10.0.0.2,10.0.0.3', 'for a cluster of three'],
    ['keyval tls issue certs --nodes 10.0.0.4 --clients alice', 'one more node, and a user'],
  ],
  async run({ operands: [action = '', folder = ''], values }) {
    if (!actions.includes(action)) throw usage(`unknown action '${action}'; there are ${actions.join(', ')}`);
    const format = formatOf(values);
    const [nodes, also, clients] = [hostsOf(values, 'nodes'), hostsOf(values, 'also'), clientsOf(values)];
    const days = values.whole('days', 1, AUTHORITY_DAYS) ?? DAYS;
    if (nodes.length + clients.length === 0)
      throw usage('say whom certificates are for: --nodes HOSTS, --clients USERS');
    const authority = action === 'init' ? CertificateAuthority.create(folder) : CertificateAuthority.open(folder);
    const lines = [
      { for: 'authority', cert: authority.cert, key: authority.key },
      ...nodes.map((host) => ({ for: `node ${host}`, ...issueNode(authority, host, also, days) })),
      ...clients.map((name) => ({ for: `client ${name}`, ...authority.client(name, days) })),
    ];
    if (action === 'issue') warnOfExpiry(authority, days);
    const text = table([['FOR', 'CERTIFICATE', 'KEY'], ...lines.map((line) => [line.for, line.cert, line.key])]);
    await printResults(format, { document: { certificates: lines }, lines, text });
    return ExitCode.ok;
  },
};

function issueNode(authority: CertificateAuthority, host: string, also: readonly string[], days: number): Issued {
  const before = authority.hostsOf(host);
  const issued = authority.node([host, ...also, ...LOOPBACK], days);
  const now = authority.hostsOf(host);
  const dropped = before.filter((name) => !now.includes(name));
  if (dropped.length > 0)
    note(`${issued.cert} is no longer for ${dropped.join(',')}; to keep that, issue it again with --also`);
  return issued;
}

function warnOfExpiry({ expiry }: CertificateAuthority, days: number): void {
  if (expiry === undefined || expiry.getTime() >= Date.now() + days * DAY_MS) return;
  note(
    `the authority is valid until ${expiry.toISOString().slice(0, 10)}, and its certificates no longer; keyval tls init makes a new one`,
  );
}

/** Parses an option with a list of hosts. Returns the hosts in lower case, without ports and without duplicates. */
function hostsOf(values: Values, option: string): string[] {
  const hosts = (values.list(option) ?? []).map((text) => {
    const wildcard = /^\*\.[^:]+$/.test(text) ? '*.' : '';
    const address = parseAddress(text.slice(wildcard.length));
    if (address === null)
      throw usage(`--${option}: '${text}' is no host; write a name, *.example.com or an IP address`);
    if (wildcard !== '' && (!WILDCARD_DOMAIN.test(address.host) || /^[\d.]+$/.test(address.host))) {
      throw usage(
        `--${option}: no TLS client matches '${text}'; a wildcard needs a domain of two or more labels (letters, digits and hyphens), such as *.keyval.default.svc`,
      );
    }
    return wildcard + address.host.replace(/%.*/, '').toLowerCase();
  });
  return [...new Set(hosts)];
}

function clientsOf(values: Values): string[] {
  const names = values.list('clients') ?? [];
  const wrong = names.find((name) => !CLIENT_FORM.test(name));
  if (wrong === undefined) return [...new Set(names)];
  throw usage(`--clients: a name is 1 to 64 letters, digits, dots, dashes, underscores or @, not '${wrong}'`);
}
