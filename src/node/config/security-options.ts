import { JOIN_POLICIES, TLS_MODES } from './node-config.js';
import { choice, extraSecret, path, pathList, secretText, yesNo } from './text-types.js';
import { bearerToken } from './tokens.js';
import { durationOrOff, inGroup, type OptionsOf, positiveNumber } from './value-types.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;

type SecuritySetting =
  | 'clusterSecret'
  | 'clusterSecretFile'
  | 'alsoAcceptSecrets'
  | 'alsoAcceptSecretFiles'
  | 'alsoAcceptUnsigned'
  | 'joinPolicy'
  | 'maxMessageAgeMs'
  | 'adminToken'
  | 'adminTokenFile'
  | 'clientToken'
  | 'clientTokensFile'
  | 'protectMetrics'
  | 'rateLimit'
  | 'trustProxy'
  | 'tlsCertFile'
  | 'tlsKeyFile'
  | 'tlsCaFile'
  | 'tlsMode';

/**
 * Requests per second per address if `--rate-limit` isn't set. It is far more than a normal program sends, and still
 * less than a small cluster can write.
 */
export const DEFAULT_RATE_LIMIT = 10_000;

/** Options for authentication, rate limiting and TLS. */
export const SECURITY_OPTIONS: OptionsOf<SecuritySetting> = inGroup('Limits and security', {
  clusterSecret: {
    name: 'cluster-secret',
    summary: 'Shared secret for signing messages between nodes',
    type: secretText,
    unset: 'none, messages are unsigned',
    isSecret: true,
  },
  clusterSecretFile: {
    name: 'cluster-secret-file',
    summary: 'File containing the cluster secret; a trailing newline is ignored',
    type: path('file'),
  },
  alsoAcceptSecrets: {
    name: 'also-accept-secret',
    summary: 'Additional secret to accept during rotation',
    type: extraSecret,
    isSecret: true,
  },
  alsoAcceptSecretFiles: {
    name: 'also-accept-secret-file',
    summary: 'Files with additional secrets to accept; up to 8 secrets in total',
    type: pathList,
  },
  alsoAcceptUnsigned: {
    name: 'also-accept-unsigned',
    summary: 'Accept unsigned messages while turning signing on or off',
    type: yesNo,
    fallback: false,
  },
  joinPolicy: {
    name: 'join-policy',
    summary: 'Join policy: open, or token (unknown nodes not in --peers need a join token)',
    type: choice(JOIN_POLICIES, 'policy'),
    fallback: 'open',
  },
  maxMessageAgeMs: {
    name: 'max-message-age',
    summary: 'Maximum age of a signed message',
    // A message can be resent after 5 s, and a shorter limit would reject the retry.
    type: durationOrOff({ min: 10 * SECOND, max: 24 * HOUR }),
    fallback: 5 * MINUTE,
  },
  adminToken: {
    name: 'admin-token',
    summary: 'Token required for admin routes',
    type: bearerToken,
    unset: 'none, loopback access only',
    isSecret: true,
  },
  adminTokenFile: {
    name: 'admin-token-file',
    summary: 'File containing the admin token',
    type: path('file'),
  },
  clientToken: {
    name: 'client-token',
    summary: 'Token required from clients; without tokens, anyone can read and write',
    type: bearerToken,
    isSecret: true,
  },
  clientTokensFile: {
    name: 'client-tokens-file',
    summary: 'File of client tokens and their permissions, reloaded on change',
    type: path('file'),
  },
  protectMetrics: {
    name: 'protect-metrics',
    summary: 'Require a client token for /v1/metrics',
    type: yesNo,
    fallback: false,
  },
  rateLimit: {
    name: 'rate-limit',
    summary: 'Requests per second per client address; bursts may be twice that',
    type: positiveNumber(1_000_000),
    unset: `${DEFAULT_RATE_LIMIT}, and no limit on loopback`,
  },
  trustProxy: {
    name: 'trust-proxy',
    summary: 'Trust X-Forwarded-For or X-Real-IP; your proxy must set or strip X-Forwarded-For',
    type: yesNo,
    fallback: false,
  },
  tlsCertFile: {
    name: 'tls-cert-file',
    summary: 'PEM certificate chain of this node; enables HTTPS',
    type: path('file'),
    unset: 'none, plain HTTP',
  },
  tlsKeyFile: {
    name: 'tls-key-file',
    summary: 'Unencrypted PEM private key for the certificate',
    type: path('file'),
  },
  tlsCaFile: {
    name: 'tls-ca-file',
    summary: 'PEM CA certificates for verifying other nodes',
    type: path('file'),
    unset: 'none, members need no certificate',
  },
  tlsMode: {
    name: 'tls-mode',
    summary: 'TLS rollout stage: allow (accept HTTPS and HTTP), prefer (also dial with TLS), require (HTTPS only)',
    type: choice(TLS_MODES, 'mode'),
    unset: 'require, if a certificate is set',
  },
});
