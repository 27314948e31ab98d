# Adds mutual TLS to compose.yaml: only clients with a certificate can connect. From this directory, run:
#   sudo kv tls init certificates s1=localhost s2=localhost s3=localhost --owner 65532
#   docker compose --file compose.yaml --file compose.tls.yaml up --build
#   docker compose exec kv1 kv status
# Requests from the host need a certificate as well:
#   sudo curl --cacert certificates/ca.pem --cert certificates/kv.pem --key certificates/kv-key.pem https://localhost:8080/kv
# Do not store `ca-key.pem` on a server: anyone who has it can create valid certificates.

x-settings: &settings
  KVSERVER_SECURITY_UNPROTECTED: "false"
  KVSERVER_SECURITY_AUTHORITY: /certificates/ca.pem
  KV_TLS: /certificates

services:
  kv1:
    environment:
      <<: *settings
      KVSERVER_SECURITY_CERTIFICATE: /certificates/s1.pem
      KVSERVER_SECURITY_KEY: /certificates/s1-key.pem
    volumes: ["./certificates:/certificates:ro"]
  kv2:
    environment:
      <<: *settings
      KVSERVER_SECURITY_CERTIFICATE: /certificates/s2.pem
      KVSERVER_SECURITY_KEY: /certificates/s2-key.pem
    volumes: ["./certificates:/certificates:ro"]
  kv3:
    environment:
      <<: *settings
      KVSERVER_SECURITY_CERTIFICATE: /certificates/s3.pem
      KVSERVER_SECURITY_KEY: /certificates/s3-key.pem
    volumes: ["./certificates:/certificates:ro"]
