// Package testserver replaces the package of the same name in Kubernetes' storage tests. It starts
// the program $STORE instead of an embedded etcd. See the script kubernetes-storage.
package testserver

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// Config has the one setting that the tests change.
type Config struct {
	ExperimentalWatchProgressNotifyInterval time.Duration
}

// NewTestConfig returns the default settings.
func NewTestConfig(testing.TB) *Config {
	return &Config{ExperimentalWatchProgressNotifyInterval: 10 * time.Minute}
}

var usedPorts atomic.Int32

// The tests have their own network, so every port below the ephemeral ones is free.
func newAddress() string {
	return fmt.Sprint("127.0.0.1:", 20000+usedPorts.Add(1))
}

// Syncs are off, as in the original package: some tests wait only briefly for a write.
func command(config *Config, address, data string) *exec.Cmd {
	program := os.Getenv("STORE")
	peer := newAddress()
	interval := fmt.Sprint(config.ExperimentalWatchProgressNotifyInterval.Milliseconds(), "ms")
	if filepath.Base(program) == "etcd" {
		return exec.Command(program, "--data-dir", data, "--unsafe-no-fsync", "--log-level", "error",
			"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer,
			"--initial-cluster", "default=http://"+peer,
			"--listen-client-urls", "http://"+address, "--advertise-client-urls", "http://"+address,
			"--experimental-watch-progress-notify-interval", interval)
	}
	return exec.Command(program, "run", "--storage-data", data, "--storage-fsync=false",
		"--log-level", "error", "--cluster-nodes", "s1="+peer, "--api-listen", "off",
		"--etcd-listen", address, "--etcd-progress-interval", interval)
}

// After a refused connection, gRPC would pause for a second.
func waitUntilListening(ctx context.Context, address string) {
	for ctx.Err() == nil {
		if connection, err := net.Dial("tcp", address); err == nil {
			connection.Close()
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// RunEtcd starts a server for one test, and returns a client once it serves reads.
func RunEtcd(t testing.TB, config *Config) *kubernetes.Client {
	if config == nil {
		config = NewTestConfig(t)
	}
	address := newAddress()
	server := command(config, address, t.TempDir())
	server.Stderr = os.Stderr
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	waitUntilListening(ctx, address)
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{"http://" + address}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if _, err := client.KV.Get(ctx, "ready"); err != nil {
		t.Fatal(err)
	}
	t.Log("started the store")

	// The tests count their reads with these wrappers.
	client.KV = storagetesting.NewKVRecorder(client.KV)
	client.Kubernetes = storagetesting.NewKubernetesRecorder(client.Kubernetes)
	return client
}
