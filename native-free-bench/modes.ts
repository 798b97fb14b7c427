/**
 * Defines the three modes that the add-on benchmark compares: ws masks frames with bufferutil, in JavaScript, or with
 * the function of Node.js and no native add-on. Runs a child process in a mode and verifies which add-ons it loaded.
 */
import { Child } from '../tools/child.ts';
import type { ModeAnswer, ModeQuestion } from './child.ts';

export interface Mode {
  readonly name: string;
  readonly execArgv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** Returns an error message if the loaded add-ons do not match this mode, or null if they do. */
  fault(addons: readonly string[]): string | null;
}

const BUFFERUTIL = 'bufferutil';
/** Hides the masking function of Node.js, which ws prefers to both bufferutil and its own JavaScript. */
const HIDE_MASKING = '--import=data:text/javascript,delete process.getBuiltinModule("http").websocketMask';

function hasBufferutil(addons: readonly string[]): boolean {
  return addons.some((path) => path.includes(BUFFERUTIL));
}

function listed(addons: readonly string[]): string {
  return addons.length === 0 ? 'none' : addons.join(', ');
}

export const native: Mode = {
  name: 'native add-ons',
  execArgv: [HIDE_MASKING],
  env: {},
  fault: (addons) =>
    hasBufferutil(addons) ? null : `bufferutil must be loaded, and is not; loaded: ${listed(addons)}${whyAbsent()}`,
};

export const withoutBufferutil: Mode = {
  name: 'WS_NO_BUFFER_UTIL=1',
  execArgv: [HIDE_MASKING],
  env: { WS_NO_BUFFER_UTIL: '1' },
  fault: (addons) =>
    hasBufferutil(addons) ? `bufferutil must not be loaded, and is; loaded: ${listed(addons)}` : null,
};

export const withoutAddons: Mode = {
  name: '--no-addons',
  execArgv: ['--no-addons'],
  env: {},
  fault: (addons) => (addons.length === 0 ? null : `no add-on must be loaded; loaded: ${listed(addons)}`),
};

export const modes: readonly Mode[] = [native, withoutBufferutil, withoutAddons];

/**
 * Runs the measurements in a new child process in the given mode, and returns the results.
 * @throws Error if the add-ons that the process loaded do not match the mode.
 */
export async function ask(mode: Mode, question: ModeQuestion): Promise<ModeAnswer> {
  const { execArgv } = mode;
  await using child = new Child(new URL('./child.ts', import.meta.url), { execArgv, env: environmentOf(mode) });
  const answer = await child.ask<ModeAnswer>(question);
  const fault = mode.fault(answer.addons);
  if (fault !== null) throw new Error(`${mode.name}: ${fault}`);
  return answer;
}

/**
 * Returns the environment for a child process in this mode. Inherited variables that could override the mode are
 * removed.
 */
export function environmentOf({ env }: Mode): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _options, WS_NO_BUFFER_UTIL: _without, ...others } = process.env;
  return { ...others, ...env };
}

function whyAbsent(): string {
  return `. The package brings binaries for some systems only (this is ${process.platform}-${process.arch})`;
}
