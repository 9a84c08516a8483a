package remote

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strconv"
	"strings"
	"syscall"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/pontoon-registry/pontoon/proto/compat"
)

const (
	// versionHeader is admin.VersionHeader, whose package clients need not import.
	versionHeader = "Pontoon-Command-Version"
	upgradeAdvice = "upgrade all nodes and finalize the upgrade first"
	// envelopeSize is the size of the prefix of each message in a Connect stream.
	envelopeSize = 5
	// maxProbeError limits the error response to a probe, in bytes.
	maxProbeError = 64 << 10
)

// ErrOptionIgnored means that a node has executed a call without one of its options.
var ErrOptionIgnored = errors.New("the request was executed without an option")

// CheckNodeVersion returns a client that fails a call of the admin API if the node's release lacks the method, or would ignore a
// field or enum value in the request. It supports unary calls and server streams, in the Connect protocol without request compression.
//
// A call with an option that some release lacks is preceded by a request for the node's version. A load balancer may then send
// the call to an older node. The error is then ErrOptionIgnored.
func CheckNodeVersion(next connect.HTTPClient) connect.HTTPClient { return versionChecker{next} }

type versionChecker struct{ next connect.HTTPClient }

// Do implements connect.HTTPClient.
func (c versionChecker) Do(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	options, err := readOptions(r)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("inspect the request for %s: %w", r.URL.Path, err))
	}
	if len(options) > 0 {
		if err := c.probe(r, options); err != nil {
			return nil, err
		}
	}
	res, err := c.send(r)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		// A node that lacks the method closes the connection without reading the request.
		if cause := c.probe(r, nil); connect.CodeOf(cause) == connect.CodeUnimplemented {
			return nil, cause
		}
	}
	if err != nil {
		return nil, err
	}
	if names := unsupported(res, options); names != "" && res.StatusCode == http.StatusOK {
		_ = res.Body.Close() // the response is not used
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			fmt.Errorf("%w: the node's release does not support %s: %s", ErrOptionIgnored, names, upgradeAdvice))
	}
	return res, nil
}

// send sends a request, and turns a 404 that is not a Connect error into an error that names the method.
func (c versionChecker) send(r *http.Request) (*http.Response, error) {
	res, err := c.next.Do(r)
	if err != nil || res.StatusCode != http.StatusNotFound || strings.HasPrefix(res.Header.Get("Content-Type"), "application/json") {
		return res, err
	}
	_ = res.Body.Close() // the response is not used
	return nil, connect.NewError(connect.CodeUnimplemented,
		fmt.Errorf("the node's release does not have %s: %s", path.Base(r.URL.Path), upgradeAdvice))
}

// probe returns an error unless the node has the method of r and the options. It uses a content type that every release
// rejects before it executes the method.
func (c versionChecker) probe(r *http.Request, options []compat.Option) error {
	r = r.Clone(r.Context())
	r.Body, r.GetBody, r.ContentLength = http.NoBody, nil, 0
	r.Header.Set("Content-Type", "text/plain")
	r.Header.Del("Accept-Encoding")
	res, err := c.send(r)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }() // the body is only read
	if res.StatusCode != http.StatusUnsupportedMediaType {
		return probeError(res)
	}
	if names := unsupported(res, options); names != "" {
		return connect.NewError(connect.CodeFailedPrecondition,
			fmt.Errorf("the node's release does not support %s: %s", names, upgradeAdvice))
	}
	return nil
}

// probeError returns the error of a probe that did not reach the method, for example because of a wrong password.
func probeError(res *http.Response) error {
	var body struct {
		Code    connect.Code `json:"code"`
		Message string       `json:"message"`
	}
	err := json.NewDecoder(io.LimitReader(res.Body, maxProbeError)).Decode(&body)
	if err != nil || body.Code == 0 {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("request the node's version: HTTP status %s", res.Status))
	}
	return connect.NewWireError(body.Code, errors.New(body.Message))
}

// unsupported returns the quoted names of the options that the sender of a response lacks, or "" if it has all of them.
func unsupported(res *http.Response, options []compat.Option) string {
	version, _ := strconv.ParseUint(res.Header.Get(versionHeader), 10, 32) // 0 without the header
	var names []string
	for _, option := range options {
		if uint64(option.Version) > version {
			names = append(names, strconv.Quote(option.String()))
		}
	}
	return strings.Join(names, ", ")
}

// readOptions returns the options in a request that some release lacks. It replaces the body with a copy.
func readOptions(r *http.Request) ([]compat.Option, error) {
	if r.ContentLength <= 0 {
		return nil, nil
	}
	body, err := io.ReadAll(r.Body)
	if err := errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	service, name := path.Split(r.URL.Path)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(path.Base(service) + "." + name))
	method, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, err
	}
	if method.IsStreamingServer() {
		body = body[min(envelopeSize, len(body)):]
	}
	request := dynamicpb.NewMessage(method.Input())
	unmarshal := proto.Unmarshal
	if strings.HasSuffix(r.Header.Get("Content-Type"), "json") {
		unmarshal = protojson.Unmarshal
	}
	if err := unmarshal(body, request); err != nil {
		return nil, err
	}
	return compat.Options(request, compat.Baseline), nil
}
