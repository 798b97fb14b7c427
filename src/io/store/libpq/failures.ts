/** Converts errors from the `pg` package to `StoreError`s that include advice for the operator. */
import pg from 'pg';
import { StoreError } from '../../../durable/store-port.ts';

const READ_ONLY = '25006';

export const PASSWORD_ADVICE = '; set the password in the URL, in PGPASSWORD or in ~/.pgpass';

const ADVICE_BY_STATE: Readonly<Record<string, string>> = {
  [READ_ONLY]: '; connect to the writable server, or list all servers in the URL',
  '28P01': '; check the password in the URL, in PGPASSWORD or in ~/.pgpass',
  '3D000': '; create the database first',
  '3F000': '; create a schema of the search path first',
  '42501': '; this user must be able to create and change the tables keyval_*',
  '53100': "; free some space on the database's disk",
};
const UNKNOWN_AUTHORITY = /SELF_SIGNED|UNABLE_TO_(?:VERIFY_LEAF|GET_ISSUER)/;

/** Returns the SQLSTATE, or '' if the error does not come from the database. */
export function stateOf(cause: unknown): string {
  return cause instanceof pg.DatabaseError ? (cause.code ?? '') : '';
}

export function describeFailure(cause: unknown): StoreError {
  if (cause instanceof StoreError) return cause;
  const { message, code } = (cause instanceof AggregateError ? cause.errors[0] : cause) as NodeJS.ErrnoException;
  const state = stateOf(cause);
  const category = state === READ_ONLY ? 'read-only' : 'transient';
  if (state !== '') return new StoreError(category, `${message} (SQLSTATE ${state})${ADVICE_BY_STATE[state] ?? ''}`);
  const advice = UNKNOWN_AUTHORITY.test(code ?? '') ? "; set sslrootcert to the server's CA certificate" : '';
  return new StoreError('transient', `the database cannot be reached: ${message}${advice}`);
}
