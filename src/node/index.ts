export type {
  Begun,
  ClusterGroup,
  ClusterGroupMember,
  ClusterGroupPlan,
  ClusterMigration,
  ClusterNode,
  ClusterOperation,
  ClusterOperationStep,
  Joined,
  JoinToken,
  Merged,
  Next,
  NodeStatus,
  PlannedStart,
  RefreshedRoots,
  RootListStatus,
  Topology,
} from '../api/client/answers.js';
export { ApiClient } from '../api/client/api-client.js';
export type {
  ApiClientOptions,
  ApiClientPorts,
  Consistency,
  EventQuery,
  JoinTokenOptions,
  KeyQuery,
  MigrationWish,
  PutResult,
  StoredValue,
} from '../api/client/calls.js';
export type { EventManager, EventMember } from '../api/events/event-json.js';
export type { NodeEventListener, NodeEvents, SubscribeOptions } from '../api/events/event-log.js';
export {
  type GapEvent,
  type HelloEvent,
  NODE_EVENT_KINDS,
  type NodeEvent,
  type NodeEventKind,
  type StreamEvent,
} from '../api/events/node-event.js';
export type { HostPort } from '../basics/address.js';
export { RepramError, type RepramErrorCode } from '../basics/error.js';
export type { NodeConfig } from '../config/node-config.js';
export type { NodeOptions } from '../config/node-options.js';
export { defaultConfig } from '../config/resolve.js';
export { createHttpRequest, createHttpStreams } from '../network/requests/http.js';
export type {
  HttpAnswer,
  HttpCall,
  HttpOptions,
  HttpRequest,
  HttpStream,
  OpenHttpStream,
  StreamCall,
} from '../network/requests/http-call.js';
export type { Log, LogFields } from '../ports/ports.js';
export type { KeyPage } from '../ports/store.js';
export { VERSION } from '../runtime/version.js';
export type { RunningNode, StartOptions } from './node.js';
export { startNode, startTestNode } from './start.js';
