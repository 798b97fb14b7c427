/**
 * Manages a node's TLS configuration for incoming and outgoing connections. Reloads the certificate files when they
 * change and logs warnings about expiry.
 */
import { formatAddress } from '../../base/address.ts';
import type { Log, NodeTlsFiles, TlsSettings, Transport } from '../../base/ports.ts';
import type { CertificateFacts } from '../../protocol/node-facts.ts';
import { readNamedFile, WatchedFiles } from '../fs/watched-file.ts';
import { tcpTransportOf } from '../net/tcp-transport.ts';
import { ClientExpiry } from './client-expiry.ts';
import { authorityWarningStartMs, warningStartMs } from './expiry-warnings.ts';
import {
  checkRenewal,
  type NodeAddresses,
  type NodeCertificate,
  namedFilesOf,
  nodeCertificate,
  validityTimes,
} from './node-certificate.ts';
import { TlsServer } from './tls-server.ts';

const EXPIRY_CHECK_MS = 3_600_000;
/** The maximum number of peers remembered in order to log the warning about an unencrypted link only once. */
const PLAIN_NODES_MAX = 1000;

export class NodeTls {
  readonly server: TlsServer;
  readonly #files: NodeTlsFiles;
  readonly #log: Log;
  readonly #watched: WatchedFiles<NodeCertificate>;
  readonly #clients: ClientExpiry;
  readonly #timer: NodeJS.Timeout;
  readonly #plainNodes: Set<string> = new Set();
  #outgoingSettings: TlsSettings;

  /**
   * Reads and validates the TLS files, and starts watching them for changes.
   * @throws KeyvalError KV_USAGE if the files cannot be used.
   */
  static async open(files: NodeTlsFiles, addresses: NodeAddresses, log: Log): Promise<NodeTls> {
    const texts = namedFilesOf(files).map(readNamedFile);
    return new NodeTls(files, addresses, log, texts, await nodeCertificate(files, texts, addresses));
  }

  private constructor(
    files: NodeTlsFiles,
    addresses: NodeAddresses,
    log: Log,
    firstTexts: string[],
    first: NodeCertificate,
  ) {
    this.#files = files;
    this.#log = log;
    this.#watched = new WatchedFiles({
      files: namedFilesOf(files),
      firstTexts,
      parse: () => first,
      parseAsync: async (texts) => {
        const next = await nodeCertificate(files, texts, addresses);
        checkRenewal(this.#watched.current, next);
        return next;
      },
      // Also retry a second later: OpenSSL uses a coarser clock and may reject a certificate that just became valid.
      retryTimes: (texts) => validityTimes(texts).flatMap((ms) => [ms, ms + 1000]),
      changed: ({ texts }) => {
        this.server.use(texts);
        this.#outgoingSettings = { ...this.settings(), files: {} };
        this.logCertificate();
      },
      refused: (message) => log.write('error', 'TLS files refused: the former ones stay in force', { message }),
    });
    this.#clients = new ClientExpiry(log, Date.now);
    this.server = new TlsServer(this.#watched.current.texts, files.isRequired, this.#clients);
    this.#outgoingSettings = { ...this.settings(), files: {} };
    this.#timer = setInterval(() => this.#logExpiry(), EXPIRY_CHECK_MS).unref();
  }

  /** True if the current certificate is near the end of its lifetime, or has expired. */
  get expiresSoon(): boolean {
    return Date.now() > warningStartMs(this.#watched.current.certificate);
  }

  /** The expiry of the current certificate, as Unix time in milliseconds. */
  get expiresAtMs(): number {
    return this.#watched.current.certificate.validToDate.getTime();
  }

  /** The first CA of the current chain that expires soon, or else the one that expires first. */
  get authority(): CertificateFacts['authority'] {
    const { authorities, certificate } = this.#watched.current;
    const expiring = authorities.find((one) => Date.now() > authorityWarningStartMs(one, certificate));
    const authority = expiring ?? authorities[0];
    if (authority === undefined) return undefined;
    const { subject = '', validToDate } = authority;
    const expiresAtMs = validToDate.getTime();
    const expiresSoon = expiring !== undefined;
    return { subject: subject.replaceAll('\n', ', '), expiresAtMs, expiresSoon };
  }

  get expiringClients(): CertificateFacts['expiringClients'] {
    return this.#clients.check();
  }

  /** True if the node's own certificate would pass verification when the node connects to its own address. */
  get trustsItself(): boolean {
    return this.#watched.current.rejectionReason === null;
  }

  /**
   * Returns the TLS settings for the node's outgoing connections. They include no client certificate, because nodes
   * authenticate with the cluster secret.
   */
  settings(): TlsSettings {
    const { ca, isRequired } = this.#files;
    return { texts: { ca: this.#watched.current.texts.ca }, files: { ca }, allowsPlain: !isRequired };
  }

  /** Creates the transport for connections to other nodes. `host` is the address that this node listens on. */
  transportOf(host: string): Transport {
    const tcp = tcpTransportOf(host);
    return {
      connect: async (address, handlerOf, timeoutMs) => {
        const channel = await tcp.connect(address, handlerOf, timeoutMs, this.#outgoingSettings);
        if (channel.isTls) this.#plainNodes.delete(formatAddress(address));
        else this.#logPlain(formatAddress(address));
        return channel;
      },
    };
  }

  #logPlain(peer: string): void {
    if (this.#plainNodes.has(peer)) return;
    if (this.#plainNodes.size >= PLAIN_NODES_MAX) this.#plainNodes.clear();
    this.#plainNodes.add(peer);
    this.#log.write('warn', 'peer speaks no TLS: its links are not encrypted (--tls allow)', { peer });
  }

  logCertificate(): void {
    const { certificate, rejectionReason } = this.#watched.current;
    const { subjectAltName: hosts, serialNumber: serial, validToDate: expires } = certificate;
    const tls = this.#files.isRequired ? 'require' : 'allow';
    this.#log.write('info', 'TLS certificate in force', { tls, hosts, serial, expires });
    if (rejectionReason !== null)
      this.#log.write('warn', 'callers may refuse the TLS certificate', { message: rejectionReason });
    this.#logExpiry();
  }

  #logExpiry(): void {
    this.#clients.logAgain();
    const { validToDate: expires } = this.#watched.current.certificate;
    const leftMs = this.expiresAtMs - Date.now();
    const fields = { file: this.#files.cert, expires };
    if (leftMs <= 0) this.#log.write('error', 'TLS certificate has expired: new connections fail', fields);
    else if (this.expiresSoon) this.#log.write('warn', 'TLS certificate expires soon', fields);
    const { authority } = this;
    if (!authority?.expiresSoon) return;
    const named = { subject: authority.subject, expires: new Date(authority.expiresAtMs) };
    if (authority.expiresAtMs <= Date.now()) this.#log.write('error', 'TLS CA has expired', named);
    else this.#log.write('warn', 'TLS CA expires soon', named);
  }

  close(): void {
    this.#watched.close();
    clearInterval(this.#timer);
  }
}
