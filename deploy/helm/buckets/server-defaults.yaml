# Defaults for the values of MinIO's chart. They are not in values.yaml, because setting some of them chooses `bucketsd server`.
clusterDomain: cluster.local
drivesPerNode: 1
pools: 1
mountPath: /export
certsPath: /etc/minio/certs
minioAPIPort: 9000
minioConsolePort: 9001
tls: { enabled: false, publicCrt: public.crt, privateKey: private.key }
persistence: { enabled: true, accessMode: ReadWriteOnce, size: 500Gi }
service: { nodePort: 32000 }
consoleService: { type: ClusterIP, port: 9001, nodePort: 32001 }
ingress: { path: / }
consoleIngress: { enabled: false, path: / }
oidc: { enabled: false, clientId: minio, claimName: policy, scopes: "openid,profile,email" }
serviceAccount: { create: true }
podDisruptionBudget: { enabled: false, maxUnavailable: 1 }
metrics: { serviceMonitor: { enabled: false, public: true } }
