/** TLS of one node: the certificate in force, for those who call it and for its own calls, and what the log says of it. */
import { formatAddress } from '../../base/address.ts';
import type { Log, NodeTlsFiles, TlsSettings, Transport } from '../../base/ports.ts';
import { readNamedFile, WatchedFiles } from '../fs/watched-file.ts';
import { tcpTransportOf } from '../net/tcp-transport.ts';
import {
  checkRenewal,
  type NodeCertificate,
  namedFilesOf,
  nodeCertificate,
  type Place,
  validityTimes,
} from './node-certificate.ts';
import { TlsServer } from './tls-server.ts';

const EXPIRY_LOOK_MS = 3_600_000;
/** The log warns in this last part of a certificate's life. */
const LAST_PART = 0.05;
/** Addresses of which the log has said that they speak no TLS. */
const PLAIN_NODES_MAX = 1000;

export class NodeTls {
  readonly server: TlsServer;
  readonly #files: NodeTlsFiles;
  readonly #log: Log;
  readonly #watched: WatchedFiles<NodeCertificate>;
  readonly #timer: NodeJS.Timeout;
  readonly #plainNodes: Set<string> = new Set();
  #calling: TlsSettings;

  /** Reads and validates the files, and starts to watch them. @throws KeyvalError KV_USAGE */
  static async open(files: NodeTlsFiles, place: Place, log: Log): Promise<NodeTls> {
    const texts = namedFilesOf(files).map(readNamedFile);
    return new NodeTls(files, place, log, texts, await nodeCertificate(files, texts, place));
  }

  private constructor(files: NodeTlsFiles, place: Place, log: Log, firstTexts: string[], first: NodeCertificate) {
    this.#files = files;
    this.#log = log;
    this.#watched = new WatchedFiles({
      files: namedFilesOf(files),
      firstTexts,
      parse: () => first,
      parseAsync: async (texts) => {
        const next = await nodeCertificate(files, texts, place);
        checkRenewal(this.#watched.current, next);
        return next;
      },
      // OpenSSL reads a coarser clock, so it can still reject a certificate just after it has become valid.
      retryTimes: (texts) => validityTimes(texts).flatMap((ms) => [ms, ms + 1000]),
      changed: ({ texts }) => {
        this.server.use(texts);
        this.#calling = { ...this.settings(), files: {} };
        this.logCertificate();
      },
      refused: (message) => log.write('error', 'TLS files refused: the former ones stay in force', { message }),
    });
    this.server = new TlsServer(this.#watched.current.texts, files.isRequired);
    this.#calling = { ...this.settings(), files: {} };
    this.#timer = setInterval(() => this.#logExpiry(), EXPIRY_LOOK_MS).unref();
  }

  /** Of the certificate in force, since 1970. */
  get expiresAtMs(): number {
    return this.#watched.current.certificate.validToDate.getTime();
  }

  /** Whether this node could call its own address. */
  get trustsItself(): boolean {
    return this.#watched.current.doubt === null;
  }

  /** For the node's threads and clients. They show no certificate: a node proves itself by the secret. */
  settings(): TlsSettings {
    const { ca, isRequired } = this.#files;
    return { texts: { ca: this.#watched.current.texts.ca }, files: { ca }, allowsPlain: !isRequired };
  }

  /** To other nodes. `host`: where this one listens. */
  transportOf(host: string): Transport {
    const tcp = tcpTransportOf(host);
    return {
      connect: async (address, handlerOf, timeoutMs) => {
        const channel = await tcp.connect(address, handlerOf, timeoutMs, this.#calling);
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
    const { certificate, doubt } = this.#watched.current;
    const { subjectAltName: hosts, serialNumber: serial, validToDate: expires } = certificate;
    const tls = this.#files.isRequired ? 'require' : 'allow';
    this.#log.write('info', 'TLS certificate in force', { tls, hosts, serial, expires });
    if (doubt !== null) this.#log.write('warn', 'callers may refuse the TLS certificate', { message: doubt });
    this.#logExpiry();
  }

  #logExpiry(): void {
    const { validFromDate, validToDate: expires } = this.#watched.current.certificate;
    const leftMs = this.expiresAtMs - Date.now();
    const fields = { file: this.#files.cert, expires };
    if (leftMs <= 0) this.#log.write('error', 'TLS certificate has expired: new connections fail', fields);
    else if (leftMs < LAST_PART * (this.expiresAtMs - validFromDate.getTime()))
      this.#log.write('warn', 'TLS certificate expires soon', fields);
  }

  close(): void {
    this.#watched.close();
    clearInterval(this.#timer);
  }
}
