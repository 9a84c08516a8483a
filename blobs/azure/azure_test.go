package azure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// TestMain keeps the tests away from the machine's own identities, proxies and network.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		for _, prefix := range []string{"AZURE_", "IDENTITY_", "IMDS_", "MSI_", "HTTP_PROXY", "HTTPS_PROXY"} {
			if strings.HasPrefix(strings.ToUpper(name), prefix) {
				_ = os.Unsetenv(name) // cannot fail for a name from the environment
			}
		}
	}
	unrestricted := dial
	dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if a, err := netip.ParseAddrPort(address); err != nil || !a.Addr().IsLoopback() {
			panic("a test tried to connect to " + address)
		}
		return unrestricted(ctx, network, address)
	}
	m.Run()
}

// TestOnAzurite runs all tests that need the emulator on one instance, which takes seconds to start.
//
//test:check
func TestOnAzurite(t *testing.T) {
	server := blobstest.StartAzurite(t)
	roots := 0
	config := func() Config {
		roots++
		return Config{
			ServiceURL: server.ServiceURL, AccountName: server.AccountName, AccountKey: server.AccountKey, Container: server.Container,
			RootDirectory: fmt.Sprintf("/a registry+/%d/", roots), Memory: 32 << 20,
		}
	}
	t.Run("Suite", func(t *testing.T) {
		blobstest.Run(t, func(t *testing.T) blobstest.Fixture { return fixture(t, config()) })
	})
	for _, test := range azuriteTests {
		t.Run(test.name, func(t *testing.T) { test.run(t, config()) })
	}
}

var azuriteTests = []struct {
	name string
	run  func(*testing.T, Config)
}{
	{"SmallChunksShareBlocks", testSmallChunks},
	{"FinishRejectsAnotherCommit", testAnotherCommit},
	{"FinishExplainsDiscardedBlocks", testDiscardedBlocks},
	{"LostResponses", testLostResponses},
	{"DamagedRequestIsSentAgain", testDamagedRequest},
	{"DamagedBlockIsSentAgain", testDamagedBlock},
	{"DamagedBlobIsNoticed", testDamagedBlob},
	{"ConcurrentWritersOfAKeySucceed", testConcurrentPutKey},
	{"ListResumesAndPages", testListPages},
	{"OldReadsDistributionsAppendBlobs", testOld},
	{"OldReadsTheNamesOfDistribution2", testOldWithLeadingSlash},
	{"OldRejectsAHierarchicalNamespace", testOldOnHierarchicalNamespace},
	{"CheckNamesTheSetting", testCheck},
	{"ResponsesMapToErrors", testErrorMapping},
	{"RenewSwitchesTheKey", testRenew},
	{"Identities", testIdentities},
	{"IdentityErrors", testIdentityErrors},
	{"TryNamesMissingRoles", testTry},
	{"InspectFindsHarmfulSettings", testInspect},
}

func fixture(t *testing.T, c Config) blobstest.Fixture {
	a, b := open(t, c), open(t, c)
	return blobstest.Fixture{
		Nodes:    []blobs.Store{blobstest.Shield(a, a.Probe), b}, // decorated as in production, and undecorated
		Objects:  []blobs.Objects{a, b},
		Archives: []blobs.Archive{blobs.RetryArchive(a.Archive(), new(blobstest.Watch)), b.Archive()},
		Part:     partSize, Multipart: true, KeepsParts: true,
		Heap: 2*c.Memory + 16<<20, Stream: 96 << 20,
		Damage: func(t *testing.T, key string) {
			out, err := a.blob(key).DownloadStream(t.Context(), nil)
			check(t, err)
			data, err := io.ReadAll(out.Body)
			check(t, err)
			check(t, out.Body.Close())
			data[len(data)/2] ^= 1
			_, err = a.blob(key).UploadBuffer(t.Context(), data, &blockblob.UploadBufferOptions{Metadata: out.Metadata})
			check(t, err)
		},
	}
}

const partSize = 8 << 20

func open(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(t.Context(), c)
	check(t, err)
	t.Cleanup(func() { check(t, s.Close()) })
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError checks that err matches target, unless that is nil, and contains text.
func wantError(t *testing.T, err, target error, text string) {
	t.Helper()
	if err == nil || target != nil && !errors.Is(err, target) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %v with %q", err, target, text)
	}
}

// putText stores the key's own text under key.
func putText(t *testing.T, s *Store, key string) {
	t.Helper()
	check(t, s.PutKey(t.Context(), key, int64(len(key)), strings.NewReader(key)))
}

func read(t *testing.T, s blobs.Source, key string, offset int64) ([]byte, error) {
	r, err := s.Open(t.Context(), key, offset, -1)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	return data, errors.Join(err, r.Close())
}

func wantContent(t *testing.T, s blobs.Source, key string, want []byte) {
	t.Helper()
	if got, err := read(t, s, key, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d other bytes than the %d expected: %v", key, len(got), len(want), err)
	}
}
