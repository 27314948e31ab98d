# Configuration for a three-server cluster. Use the same file on all machines.
#   kvserver check --config node.yaml --id s1    check the settings and show where each value comes from
#   kvserver run --config node.yaml --id s1      run the server
#   kvserver run --help                          describe all settings

cluster:
  name: kv
  nodes:
    - {id: s1, address: "10.0.0.1:7001"}
    - {id: s2, address: "10.0.0.2:7001"}
    - {id: s3, address: "10.0.0.3:7001"}

# Create these files with `kv tls init certificates s1 s2 s3`. Copy `ca.pem` and the server's own certificate and key to these paths.
# Under systemd, remove this section: `kvserver@.service` sets the paths.
security:
  authority: /etc/kvserver/ca.pem
  certificate: /etc/kvserver/server.pem
  key: /etc/kvserver/server-key.pem

# HTTP API for clients on this machine. Use 0.0.0.0:8080 to accept clients from other machines; they need a certificate.
api:
  listen: "127.0.0.1:8080"
