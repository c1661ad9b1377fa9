# docs/operate/kubernetes.md explains these values.

# Required: an image from infra/docker/Dockerfile or `make dist`, with its tag or digest.
image: ""
imagePullSecrets: []

auth:
  # A Secret with tokens.toml, and optionally policy.toml and url.key. Required, unless insecure is true or settings has auth.
  secret: ""
  policy: false # use the Secret's policy.toml; auth: jwt in settings needs this, or settings.policy
  urlKey: false # use its url.key
  insecure: false # let everybody who reaches the Service do everything

# Settings of nodes and edges, by their keys in docs/reference/configuration.md, such as cold: s3://my-bucket/ursula.
# compress-sse: true is recommended: it saves most traffic to browsers. It breaks a backend that relays SSE and copies
# all response headers. `ursula check RELAY_URL` names such a relay.
# If a rule of the policy has administer, list the network of your Prometheus in trusted-scrapers.
settings: {}

# Scheduled backups, which need settings.cold in S3: see docs/operate/daily-backups.md.
backup:
  interval: "" # such as 24h; empty is off
  keep: 7

# Sources of environment variables for nodes and edges, such as a Secret with AWS credentials.
envFrom: []

serviceAccount:
  annotations: {}

service:
  type: ClusterIP
  port: 4437
  annotations: {}

# Certificates for the cluster port, unless nodes.tlsSecret has your own. generated: a Job creates them once. insecure: there are none.
# Empty: a new release gets generated ones, and an installed one keeps what it has. `helm template` cannot tell the two apart, and needs a value.
clusterTLS: ""

# Only the release's pods may reach the cluster port.
networkPolicy: true

clusterDomain: cluster.local

zones:
  # DoNotSchedule keeps a pod pending rather than spread unevenly. Use ScheduleAnyway if the hosts have no zone labels.
  whenUnsatisfiable: DoNotSchedule

nodes:
  count: 3
  groups: 12 # fixed when the cluster is created
  settings: {}
  tlsSecret: "" # your own tls.crt, tls.key and ca.crt for the cluster port, instead of clusterTLS
  updateStrategy: RollingUpdate # OnDelete restarts no pod until you delete it: for repairs, and to turn TLS on or off
  storage:
    size: 50Gi # a change takes more than an upgrade
    className: ""
    name: data # the claims are NAME-POD; change it only with recovery.from, to get new volumes
  resources: # the server sizes itself to limits.memory, which should be at least 256Mi; without one, to the host's memory
    requests:
      cpu: "1"
      memory: 1536Mi
  separateHosts: true
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

# While from is set, the nodes are stopped, and a Job creates the data directory of the first one.
recovery:
  from: "" # store, or the names of surviving claims, separated by spaces
  flags: "" # of `ursula ctl restore` or `recover`, separated by spaces, such as --backup NAME

edges:
  count: 0 # with edges, the Service leads to them
  settings: {}
  tlsSecret: "" # as for nodes, with the organizational unit ursula-edge
  resources: # the server sizes itself to limits.memory, which should be at least 256Mi; without one, to the host's memory
    requests:
      cpu: 500m
      memory: 768Mi
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
