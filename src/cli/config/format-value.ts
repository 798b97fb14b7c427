/** Formats an invalid configuration value for an error message. Long values are truncated and secrets are redacted. */
import { redactCredentials } from '../../base/secret.ts';

const LENGTH_MAX = 100;

/** Formats a value from a configuration file as JSON. */
export function shownJson(value: unknown): string {
  return shortened(JSON.stringify(value) ?? String(value));
}

/** Formats a value from the command line or an environment variable, with strings in single quotes. */
export function shownText(value: unknown): string {
  return typeof value === 'string' ? `'${shortened(value)}'` : shownJson(value);
}

function shortened(written: string): string {
  const text = redactCredentials(written);
  return text.length > LENGTH_MAX ? `${text.slice(0, LENGTH_MAX)}…` : text;
}
