/** The rows of the route table for `/locks`. The read routes accept `lock` or `admin`, which their handlers check. */

import { PRIMITIVES } from '../../documents/schema.ts';
import { LOCKS_LISTED_MAX } from '../../protocol/lock-facts.ts';
import { SEARCH_LENGTH_MAX } from '../../protocol/lock-search.ts';
import type { Methods } from '../routes.ts';
import { breakLock, getWaitGraph, LOCKS_DEFAULT_LIMIT, listLocks, showLock } from './handlers.ts';

const { count, digits, text } = PRIMITIVES;
const limit = { ...count, minimum: 1, maximum: LOCKS_LISTED_MAX, default: LOCKS_DEFAULT_LIMIT };
const prefix = { schema: text, description: 'Includes only the locks whose key starts with this prefix.' };

export const lockAdminRoutes: Readonly<Record<string, Methods>> = {
  '/locks': {
    GET: {
      summary: 'List the held locks, those with the most waiters first',
      right: null,
      serve: listLocks,
      query: ['prefix', 'search', 'limit'],
      parameters: {
        prefix,
        search: {
          schema: { ...text, maxLength: SEARCH_LENGTH_MAX },
          description: 'Lists only the locks with this text in the key, a label or a client name, ignoring case.',
        },
        limit: { schema: limit, description: 'The maximum number of locks to return.' },
      },
      answers: { 200: 'LockQuery' },
    },
  },
  '/locks?key': {
    GET: {
      summary: 'Show the holders, waiters and recent losses of a lock',
      right: null,
      serve: showLock,
      query: ['key'],
      answers: { 200: 'LockQuery' },
    },
    DELETE: {
      summary: 'Break a lock',
      right: 'admin',
      serve: breakLock,
      query: ['key', 'token'],
      parameters: { token: { schema: digits, description: 'The fencing token of the holder that loses the lock.' } },
      answers: { 200: 'BrokenLock', 409: 'Error' },
    },
  },
  '/locks/graph': {
    GET: {
      summary: 'Read the wait-for graph and its cycles',
      right: null,
      serve: getWaitGraph,
      query: ['prefix', 'limit'],
      parameters: { prefix, limit: { schema: limit, description: 'The maximum number of edges to return.' } },
      answers: { 200: 'WaitGraph' },
    },
  },
};
