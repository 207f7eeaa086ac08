import { DATA_PREFIX } from '../../contract/http-api.js';

export const VALUE_PATH: string = `${DATA_PREFIX}{key}`;
export const LIVE_PATH = '/livez';
export const METRICS_PATH = '/v1/metrics';
export const STATUS_PATH = '/v1/status';
export const OPENAPI_PATH = '/v1/openapi.json';
export const MCP_PATH = '/mcp';
export const EVENTS_PATH = '/v1/events';
export const KEYS_PATH = '/v1/keys';
export const READ_PATH = '/v1/read';
export const WATCH_PATH = '/v1/watch';
export const INCREMENT_PATH = '/v1/increment';
export const TURN_PATH = '/v1/turn';
export const QUEUES_PATH = '/v1/queues';
export const QUEUE_PREFIX = '/v1/queues/';
export const PAGE_PATH = '/';
export const OVERVIEW_PATH = '/v1/overview';
