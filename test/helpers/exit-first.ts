/** Forces the rare order of events in which a child's 'exit' precedes the output and IPC messages that it sent earlier. */
import { spawn } from 'node:child_process';
import { findProcess } from '../../src/io/process/process-table.ts';

/**
 * Calls `start`, which must spawn a process that exits without further input, and resolves with its result.
 *
 * The event loop handles SIGCHLD after the other events of the same poll, and then reaps every child that has exited by
 * that time. A first process provides both the SIGCHLD and an earlier event. The second process runs from start to exit
 * inside that event's handler, so it is reaped before its pipes are polled for the first time.
 */
export function startWithExitFirst<T extends { readonly pid?: number | undefined }>(start: () => T): Promise<T> {
  const trigger = spawn('echo', { stdio: ['ignore', 'pipe', 'inherit'] });
  blockUntilExit(trigger.pid as number);
  return new Promise((resolve) => {
    trigger.stdout.once('data', () => {
      const started = start();
      blockUntilExit(started.pid as number);
      resolve(started);
    });
  });
}

function blockUntilExit(pid: number): void {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  while (findProcess(pid) !== null) Atomics.wait(cell, 0, 0, 5);
}
