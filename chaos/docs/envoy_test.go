package docs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	bootstrapv3 "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	tcpv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"
	proxyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/proxy_protocol/v3"
	rawv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/raw_buffer/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// decodeEnvoy rejects unknown fields and violations of Envoy's API rules, including those inside each typed_config.
func decodeEnvoy(text string) (*bootstrapv3.Bootstrap, error) {
	var tree any
	if err := yaml.Unmarshal([]byte(text), &tree); err != nil {
		return nil, err
	}
	plain, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	b := &bootstrapv3.Bootstrap{}
	if err := protojson.Unmarshal(plain, b); err != nil {
		return nil, err
	}
	return b, protorange.Range(b.ProtoReflect(), func(v protopath.Values) error {
		if last := v.Index(-1); last.Step.Kind() == protopath.RootStep || last.Step.Kind() == protopath.AnyExpandStep {
			return last.Value.Message().Interface().(interface{ ValidateAll() error }).ValidateAll()
		}
		return nil
	})
}

func TestEnvoyConfigConformsToAPI(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), harness.Binary(t), "setup", "--hosts", "a.example.com,no,2001:db8::1",
		"--name", "192.0.2.10", "--mount", "/mnt", "--user", "ann", "--balancer", "envoy", "--dir", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("pontoon setup: %v\n%s", err, out)
	}
	generated, err := os.ReadFile(filepath.Join(dir, "envoy.yaml"))
	harness.Must(t, err)
	shipped, err := os.ReadFile(harness.RepoPath("deploy/envoy.yaml"))
	harness.Must(t, err)
	for discovery, text := range map[string]string{"STATIC": string(shipped), "STRICT_DNS": string(generated)} {
		b, err := decodeEnvoy(text)
		harness.Must(t, err)
		nodes := b.GetStaticResources().GetClusters()[0]
		filter := &tcpv3.TcpProxy{}
		harness.Must(t, b.GetStaticResources().GetListeners()[0].GetFilterChains()[0].GetFilters()[0].GetTypedConfig().UnmarshalTo(filter))
		if filter.GetCluster() != nodes.GetName() || nodes.GetType().String() != discovery || len(nodes.GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()) != 3 {
			t.Errorf("clients do not reach three nodes by %s:\n%s", discovery, text)
		}

		// Both connections start with a PROXY header. Client traffic then passes unchanged, and the health check uses TLS.
		socket, check, match := &proxyv3.ProxyProtocolUpstreamTransport{}, nodes.GetHealthChecks()[0], nodes.GetTransportSocketMatches()[0]
		harness.Must(t, nodes.GetTransportSocket().GetTypedConfig().UnmarshalTo(socket))
		harness.Must(t, socket.GetTransportSocket().GetTypedConfig().UnmarshalTo(&rawv3.RawBuffer{}))
		harness.Must(t, match.GetTransportSocket().GetTypedConfig().UnmarshalTo(socket))
		harness.Must(t, socket.GetTransportSocket().GetTypedConfig().UnmarshalTo(&tlsv3.UpstreamTlsContext{}))
		if !proto.Equal(check.GetTransportSocketMatchCriteria(), match.GetMatch()) || check.GetHttpHealthCheck().GetPath() != "/readyz" {
			t.Errorf("the check does not request /readyz over TLS: %v", check)
		}
	}
	for right, wrong := range map[string]string{
		"lb_policy": "policy", "idle_timeout": "idle", "port_value: 5000": "port_value: 70000", "max_connect_attempts: 3": "max_connect_attempts: 0",
	} {
		if _, err := decodeEnvoy(strings.Replace(string(shipped), right, wrong, 1)); err == nil {
			t.Errorf("%q passes in place of %q", wrong, right)
		}
	}
}
