/**
 * `keyval tls init|issue FOLDER` creates a certificate authority and issues node and client certificates. It works
 * offline and does not contact the cluster.
 */
import { parseAddress } from '../../base/address.ts';
import { usage } from '../../errors.ts';
import { AUTHORITY_DAYS, CertificateAuthority, type Issued } from '../../io/tls/certificate-authority.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { table } from '../shared/table.ts';
import type { Values } from '../shared/values.ts';

const actions = ['init', 'issue'];
const DEFAULT_VALIDITY_DAYS = 730;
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
  summary: `create TLS certificates: ${actions.join(', ')}`,
  details: `tls init FOLDER: create a certificate authority (ca.pem, ca.key) and issue certificates signed by it.

tls issue FOLDER: issue more certificates from that authority. Existing certificates with the same names are renewed.
A renewed node certificate keeps its extra hosts, unless --also replaces them.

Copy ca.pem to every node and client. Do not copy ca.key to the nodes.`,
  options: {
    nodes: valueOption('comma-separated hosts to issue node certificates for, as in --peers'),
    also: valueOption(
      'extra host names for every node certificate, such as a load balancer or the NAME in --join dns:NAME',
    ),
    clients: valueOption('comma-separated users to issue client certificates for'),
    days: valueOption('validity period of the certificates in days', `${DEFAULT_VALIDITY_DAYS}`),
  },
  examples: [
    ['keyval tls init certs --nodes 10.0.0.1,10.0.0.2,10.0.0.3', 'create a CA and certificates for three nodes'],
    ['keyval tls issue certs --nodes 10.0.0.4 --clients alice', 'issue certificates for another node and a user'],
  ],
  async run({ operands: [action = '', folder = ''], values, format }) {
    if (!actions.includes(action)) throw usage(`unknown action '${action}'; expected one of ${actions.join(', ')}`);
    const [nodes, also, clients] = [hostsOf(values, 'nodes'), hostsOf(values, 'also'), clientsOf(values)];
    const days = values.integerInRange('days', 1, AUTHORITY_DAYS) ?? DEFAULT_VALIDITY_DAYS;
    if (nodes.length + clients.length === 0)
      throw usage('no certificates requested; pass --nodes HOSTS, --clients USERS or both');
    const authority = action === 'init' ? CertificateAuthority.create(folder) : CertificateAuthority.open(folder);
    const lines = [
      { for: 'authority', cert: authority.cert, key: authority.key },
      ...nodes.map((host) => ({ for: `node ${host}`, ...issueNode(authority, host, also, days) })),
      ...clients.map((name) => ({ for: `client ${name}`, ...authority.client(name, days) })),
    ];
    if (action === 'issue') warnOfExpiry(authority, days);
    const text = table([['FOR', 'CERTIFICATE', 'KEY'], ...lines.map((line) => [line.for, line.cert, line.key])]);
    await printResults(format, { document: { certificates: lines }, lines, text });
  },
};

/** Issues a node's certificate. Without `also`, a renewed certificate covers the same hosts as the previous one. */
function issueNode(authority: CertificateAuthority, host: string, also: readonly string[], days: number): Issued {
  const before = authority.hostsOf(host);
  const issued = authority.node([host, ...(also.length > 0 ? also : before), ...LOOPBACK], days);
  const now = authority.hostsOf(host);
  const dropped = before.filter((name) => !now.includes(name));
  if (dropped.length > 0)
    note(`${issued.cert} no longer covers ${dropped.join(',')}; to include these hosts, issue it again with --also`);
  return issued;
}

function warnOfExpiry({ expiry }: CertificateAuthority, days: number): void {
  if (expiry === undefined || expiry.getTime() >= Date.now() + days * DAY_MS) return;
  note(
    `the certificate authority expires on ${expiry.toISOString().slice(0, 10)}, and its certificates stop working then; create a new one with keyval tls init`,
  );
}

/** Parses an option with a list of hosts. Returns the hosts in lower case, without ports and without duplicates. */
function hostsOf(values: Values, option: string): string[] {
  const hosts = (values.list(option) ?? []).map((text) => {
    const wildcard = /^\*\.[^:]+$/.test(text) ? '*.' : '';
    const address = parseAddress(text.slice(wildcard.length));
    if (address === null)
      throw usage(`--${option}: '${text}' is not a valid host; expected a host name, *.example.com or an IP address`);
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
  const invalid = names.find((name) => !CLIENT_FORM.test(name));
  if (invalid === undefined) return [...new Set(names)];
  throw usage(`--clients: a name must be 1 to 64 letters, digits, dots, dashes, underscores or @, got '${invalid}'`);
}
