package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/join"
)

const (
	// claimFile holds join.Host.Claim from before the first attempt until the node is ready.
	claimFile    = ".join-claim"
	fetchTimeout = 45 * time.Second
)

// Join configures this host as a node of an existing cluster. Run can be repeated after an interruption, because each file
// appears atomically, in this order: the claim, the files that the settings refer to, the configuration.
type Join struct {
	// Dir is the directory for the files.
	Dir string
	// Address replaces the address in the token, unless it is empty.
	Address string
	// Settings override those of the cluster, as KEY=VALUE.
	Settings []string
	Host     config.Host
	// Omitted is set by Run. It lists the other node's own settings, which were not copied.
	Omitted []string
	// Copied is set by Run. It lists the settings whose files were copied to Dir.
	Copied []string
}

// Run fetches, validates and writes the configuration. It calls readToken unless an earlier run has written all files.
func (j *Join) Run(ctx context.Context, readToken func() (join.Token, error)) (*Node, error) {
	if err := j.validate(); err != nil {
		return nil, &InvalidError{err}
	}
	path := filepath.Join(j.Dir, configFile)
	claimed := checkAbsent(j.Dir, claimFile) != nil
	if body, err := readFile(path); err == nil && claimed {
		return j.resume(ctx, path, body)
	}
	if err := checkAbsent(j.Dir, configFile); err != nil {
		return nil, err
	}
	token, err := readToken()
	if err != nil {
		return nil, &InvalidError{err}
	}
	if !claimed {
		if err := installFile(j.Dir, file{claimFile, []byte(rand.Text()), true}); err != nil {
			return nil, err
		}
	}
	shared, localAddress, err := j.fetch(ctx, token)
	if err != nil {
		return nil, err
	}
	return j.install(ctx, shared, localAddress)
}

// resume continues with the configuration that an earlier run has written.
func (j *Join) resume(ctx context.Context, path string, body []byte) (*Node, error) {
	node, err := parseNode(ctx, path, body, j.Host)
	if err == nil && !config.HasOverrides(body, j.Settings) {
		return nil, &InvalidError{fmt.Errorf("--set: an earlier attempt wrote other values to %s, which is never overwritten: "+
			"edit that file, stop the node if it is running, and repeat the command without --set", path)}
	}
	return node, err
}

func (j *Join) validate() (err error) {
	for _, setting := range j.Settings {
		if key, _, ok := strings.Cut(setting, "="); !ok || key == "" {
			return errors.New("--set: expected KEY=VALUE, such as cluster.node=node4")
		}
	}
	if _, _, err := net.SplitHostPort(j.Address); err != nil && j.Address != "" {
		j.Address = net.JoinHostPort(j.Address, "7947")
	}
	j.Dir, err = filepath.Abs(j.Dir)
	return flagError("--dir", cmp.Or(err, checkPath(j.Dir)))
}

// fetch redeems the token. It also returns the address from which this host reaches the cluster.
func (j *Join) fetch(ctx context.Context, token join.Token) (_ *config.Bundle, localAddress string, err error) {
	claim, err := readFile(filepath.Join(j.Dir, claimFile))
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	address := cmp.Or(j.Address, token.Address)
	conn, err := outbound.Dialer(10*time.Second).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, "", fmt.Errorf("%w: open that port for this host, or name another node with --address", err)
	}
	defer conn.Close()
	shared, err := token.Redeem(ctx, conn, join.Host{Name: j.Host.Name, Claim: string(claim)})
	if err != nil {
		return nil, "", fmt.Errorf("join at %s: %w", address, err)
	}
	localAddress, _, err = net.SplitHostPort(conn.LocalAddr().String())
	return shared, localAddress, err
}

// sets reports whether the operator has given this host its own value for a key.
func (j *Join) sets(key string) bool {
	return slices.ContainsFunc(j.Settings, func(setting string) bool { return strings.HasPrefix(setting, key+"=") })
}

func (j *Join) install(ctx context.Context, shared *config.Bundle, localAddress string) (*Node, error) {
	j.Omitted = slices.DeleteFunc(slices.Clone(shared.Omitted), func(key string) bool { return j.sets(key) || key == "cluster.datadir" })
	if slices.Contains(j.Omitted, "cluster.tls.certificate") || slices.Contains(j.Omitted, "cluster.tls.key") {
		return nil, errors.New("the cluster uses cluster.tls, so this host needs its own certificate from that CA: " +
			"add --set cluster.tls.certificate=FILE --set cluster.tls.key=FILE, with absolute paths")
	}
	body, files, err := shared.Localize(j.Dir, localAddress, j.Settings)
	if err != nil {
		return nil, err
	}
	node, err := parseNode(ctx, filepath.Join(j.Dir, configFile), body, j.Host)
	if err != nil {
		return nil, err
	}
	if err := node.settings.CheckStoreMounted(); err != nil {
		return nil, err
	}
	for _, f := range files {
		if err := installFile(j.Dir, file{f.Name, f.Content, true}); err != nil {
			return nil, err
		}
		j.Copied = append(j.Copied, f.Key)
	}
	occasion := config.Asked
	if len(shared.Needed) > 0 { // the store cannot be tested without them
		occasion = config.Elsewhere
	}
	if err := node.checkNew(ctx, occasion); err != nil {
		return nil, err
	}
	// The default data directory depends on the user, and the node may run as another user than this command.
	settings := append([]string{"cluster.datadir=" + node.settings.Cluster.DataDir}, j.Settings...)
	body, _, err = shared.Localize(j.Dir, localAddress, settings)
	if err != nil {
		return nil, err
	}
	if err := installFile(j.Dir, file{configFile, body, true}); err != nil {
		return nil, err
	}
	if len(shared.Needed) > 0 {
		return nil, fmt.Errorf("the node is configured, but was not started. The other node reaches its storage with %s, "+
			"which cannot be passed along: provide the same for this node, for example with `systemctl edit pontoon`",
			strings.Join(shared.Needed, ", "))
	}
	return node, nil
}

// Finish deletes the claim, after which nobody can use the token.
func (j *Join) Finish() error { return os.Remove(filepath.Join(j.Dir, claimFile)) }

// ReadToken reads a join token from a file. If path is "-", it prompts at a terminal, or else reads stdin.
func ReadToken(path string, stdin io.Reader, prompts io.Writer) (_ join.Token, err error) {
	var text []byte
	switch {
	case path != "-":
		text, err = readSecretFile(path)
	case isTerminal(stdin):
		err = withPrompter(stdin.(*os.File), prompts, func(pr *prompter) error {
			text = []byte(pr.askSecret("Join token"))
			return pr.err
		})
	default:
		text, err = io.ReadAll(transform.NewReader(io.LimitReader(stdin, maxInput), encoding.BOMOverride(transform.Nop)))
	}
	if err != nil {
		return join.Token{}, fmt.Errorf("read the join token: %w", err)
	}
	return join.ParseToken(string(text))
}
