# Build from the repository root: docker build --tag repram-node --file deploy/docker/Dockerfile .
FROM node:24-slim AS build
WORKDIR /opt/repram-node
COPY package.json package-lock.json .npmrc ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev

FROM node:24-slim
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
WORKDIR /opt/repram-node
COPY --from=build /opt/repram-node/node_modules node_modules
COPY --from=build /opt/repram-node/package.json /opt/repram-node/LICENSE ./
COPY --from=build /opt/repram-node/dist dist
RUN ln -s /opt/repram-node/dist/node/cli/main.js /usr/local/bin/repram-node
# The mount point for --data-dir. A new named volume copies its owner, so the node can write there.
RUN install --directory --owner node --group node --mode 700 /var/lib/repram
USER node
EXPOSE 8080
# The node writes its URL here for the health check, which can't see the node's flags. /dev/shm is writable even with
# --read-only, and empty at each start.
ENV REPRAM_URL_FILE=/dev/shm/repram-node.url
# Checks liveness, not readiness. Orchestrators replace unhealthy containers, which loses their values, so a node that
# is still catching up must pass.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10s \
  CMD ["repram-node", "healthy"]
# Exec form (no shell), so that SIGTERM reaches the node.
# tini reaps the orphans that a heal command leaves behind. -s keeps that working if it isn't process 1.
ENTRYPOINT ["tini", "-s", "--", "repram-node"]
