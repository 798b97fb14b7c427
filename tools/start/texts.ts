/** The messages that `npm start` prints. */

import { relative } from 'node:path';
import { grantorWaitMs } from '../../src/base/clock-drift.ts';
import type { Address } from '../../src/base/ports.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import type { NodeEnd } from '../cluster/node-process.ts';
import type { ClusterDirectory } from './cluster-directory.ts';

/** A node whose process has ended. */
interface Casualty {
  readonly node: ClusterNode;
  readonly end: NodeEnd;
}

export function startingText(nodes: number): string {
  return nodes === 1 ? 'Starting a node …' : `Starting ${nodes} nodes …`;
}

/**
 * Returns the message that announces a ready cluster and suggests commands to try. The commands list every node, so
 * that they keep working whichever node is killed. `--offline` keeps npx from looking for keyval in a registry when
 * they are run in another directory.
 */
export function servingText(nodes: readonly ClusterNode[], directory: ClusterDirectory): string {
  const width = Math.max(...nodes.map(({ address }) => address.length));
  const lines = nodes.map(({ address, pid, logFile }) => {
    return `  ${address.padEnd(width)}   process ${pid}   log ${relative('', logFile)}`;
  });
  const endpoints = nodes.map(({ address }) => address).join(',');
  return `
${nodes.length === 1 ? 'The node is ready:' : `${nodes.length} nodes are ready:`}

${lines.join('\n')}

Dashboard: http://${nodes[0]?.address}/ui/

Try these commands in another terminal, in this directory:

  export KEYVAL_ENDPOINTS=${endpoints}
  npx --offline keyval put greeting hello
  npx --offline keyval get greeting
  npx --offline keyval lock job -- sleep 5

${storageText(directory)}
${failoverText(nodes)}Ctrl-C stops the nodes.`;
}

/** Explains how to try a failover. That takes at least three nodes, because a majority must survive. */
function failoverText(nodes: readonly ClusterNode[]): string {
  if (nodes.length < 3) return '';
  return `To try a failover, kill a node: kill -9 ${nodes.at(-1)?.pid}. The other nodes take over, and the killed node is restarted.\n`;
}

function storageText({ path, isRestart, maxLeaseSeconds }: ClusterDirectory): string {
  const waitSeconds = Math.round(grantorWaitMs(maxLeaseSeconds * 1000) / 1000);
  const wait = `\nThis is a restart: if leases from the previous run may still be valid, lock requests wait for up to ${waitSeconds} s.`;
  return `Keys are stored in ${relative('', path)} and survive a restart. Use --empty to delete them.
The maximum lease of a lock is ${maxLeaseSeconds} s (--max-lease).${isRestart ? wait : ''}`;
}

export function failedRestartText({ path }: ClusterDirectory): string {
  return `The nodes used the existing data in ${relative('', path)}. Use --empty to delete all keys and create a new cluster.`;
}

/** Returns the message for a port that is in use. It suggests `freePort` instead, if there is one. */
export function portInUseText(taken: Address, freePort: number | null): string {
  return `Port ${taken.port} is in use on ${taken.host} by another \`npm start\` or another program.\n${portHint(freePort)}`;
}

/** Describes why a node exited. The caller passes `freePort` only if the node's address was in use. */
export function casualtyText({ node, end }: Casualty, freePort: number | null): string {
  if (end.failure === null) return `Node ${node.address} exited with ${how(end)}.${logText(node)}`;
  const { code, message } = end.failure;
  const hint = freePort === null ? '' : `\n${portHint(freePort)}`;
  return `Node ${node.address} could not start (${how(end)}). ${code}: ${message}${hint}`;
}

export function restartingText(casualty: Casualty, delayMs: number): string {
  const { node, end } = casualty;
  const restart = `Restarting it in ${delayMs / 1000} s.`;
  if (end.failure !== null) return `${casualtyText(casualty, null)}\n${restart}`;
  return `Node ${node.address} exited with ${how(end)}. ${restart}`;
}

export function restartedText({ address, pid }: ClusterNode): string {
  return `Node ${address} is ready again as process ${pid}.`;
}

export function abandonedText(casualty: Casualty, failures: number): string {
  return `${casualtyText(casualty, null)}
Node ${casualty.node.address} failed ${failures} times in a row and will not be restarted. Fix the cause, then run npm start again.`;
}

export function tooSlowText(nodes: readonly ClusterNode[], waitedMs: number): string {
  const waiting = nodes.filter((node) => !node.process.isReady);
  const names = waiting.map((node) => node.address).join(', ');
  return `These nodes are not ready after ${waitedMs / 1000} s: ${names}.${waiting.map(logText).join('')}`;
}

export function loadEndedText(exitCode: number | null): string {
  return `The load generator exited with ${exitCode === null ? 'a signal' : `exit code ${exitCode}`}.`;
}

function how({ code, signal }: NodeEnd): string {
  return code === null ? `signal ${signal}` : `exit code ${code}`;
}

function portHint(freePort: number | null): string {
  return freePort === null
    ? 'Choose another port with --port.'
    : `Use a free port, for example: npm start -- --port ${freePort}`;
}

function logText(node: ClusterNode): string {
  return `\nLast lines of ${relative('', node.logFile)}:\n${node.logTail()}`;
}
