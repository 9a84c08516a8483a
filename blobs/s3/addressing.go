package s3

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyendpoints "github.com/aws/smithy-go/endpoints"
)

// addressing selects between virtual-hosted-style requests (layers.minio:9000), which Amazon prefers, and path-style
// requests (minio:9000/layers), which are all that most self-hosted servers support. Both styles are probed once, and
// virtual-hosted style is used if it works.
type addressing struct {
	s3.EndpointResolverV2
	inPath atomic.Bool
	// detected is set once the style is known.
	detected atomic.Bool
	// probeLock is held while probing. It guards nextProbe, the earliest time for another probe.
	probeLock chan struct{}
	nextProbe time.Time
}

const (
	// addressingRetryInterval is the time between probes while neither style works.
	addressingRetryInterval = 10 * time.Second
	// hostGrace is how long to wait for the virtual-hosted probe after the path-style probe has succeeded. A failing DNS
	// lookup can take much longer.
	hostGrace = time.Second
)

// newAddressing returns the initial addressing state for c, wrapping the client's resolver.
func newAddressing(c Config, resolver s3.EndpointResolverV2) *addressing {
	a := &addressing{EndpointResolverV2: resolver, probeLock: make(chan struct{}, 1)}
	a.inPath.Store(c.ForcePathStyle)
	a.detected.Store(c.ForcePathStyle || !mayNeedPath(c.endpoint()))
	return a
}

// mayNeedPath reports whether endpoint may require path style. It is false for Amazon, and for an IP address, for which
// the SDK uses path style anyway.
func mayNeedPath(endpoint string) bool {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" {
		return false
	}
	host := strings.ToLower(u.Hostname())
	return net.ParseIP(host) == nil && !strings.HasSuffix(host, ".amazonaws.com") && !strings.HasSuffix(host, ".amazonaws.com.cn")
}

// ResolveEndpoint implements s3.EndpointResolverV2.
func (a *addressing) ResolveEndpoint(ctx context.Context, p s3.EndpointParameters) (smithyendpoints.Endpoint, error) {
	if a.inPath.Load() {
		p.ForcePathStyle = aws.Bool(true)
	}
	return a.EndpointResolverV2.ResolveEndpoint(ctx, p)
}

// detectAddressing determines the addressing style unless it is already known. Concurrent callers wait for the running
// probe.
func (b *bucket) detectAddressing(ctx context.Context) {
	a := b.addressing
	if a.detected.Load() {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, b.config.CallTimeout, errCallTimeout) // Presign may be called without a deadline
	defer cancel()
	select {
	case a.probeLock <- struct{}{}:
		defer func() { <-a.probeLock }()
	case <-ctx.Done():
		return
	}
	if a.detected.Load() || time.Now().Before(a.nextProbe) {
		return
	}
	inHost, inPath, err := b.probeBothStyles(ctx)
	if !inHost && !inPath && ctx.Err() != nil && !errors.Is(context.Cause(ctx), errCallTimeout) {
		return // the caller canceled, so the probe is inconclusive
	}
	// If neither style works, choose the one that gives the caller the more useful error: virtual-hosted style if that
	// host responded, and path style otherwise.
	_, status := codeOf(err)
	a.inPath.Store(!inHost && (inPath || (err != nil && (status == 0 || status >= http.StatusInternalServerError))))
	a.detected.Store(inHost || inPath)
	a.nextProbe = time.Now().Add(addressingRetryInterval)
}

// probeBothStyles probes both styles concurrently. err is the error of the virtual-hosted probe.
func (b *bucket) probeBothStyles(ctx context.Context) (inHost, inPath bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pathProbe sync.WaitGroup
	pathProbe.Go(func() {
		inPath, _ = b.probeStyle(ctx, true)
		if inPath {
			time.AfterFunc(hostGrace, cancel)
		}
	})
	if inHost, err = b.probeStyle(ctx, false); inHost {
		cancel()
	}
	pathProbe.Wait()
	return inHost, inPath, err
}

// probeStyle reports whether the bucket can be listed with the given style. A server without virtual-hosted support
// responds with a list of buckets, so the response must also contain the bucket's name.
func (b *bucket) probeStyle(ctx context.Context, inPath bool) (bool, error) {
	out, err := b.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &b.config.Bucket, Prefix: &b.prefix, MaxKeys: aws.Int32(1)},
		noRetries, func(o *s3.Options) { o.EndpointResolverV2, o.UsePathStyle = b.addressing.EndpointResolverV2, inPath })
	return err == nil && aws.ToString(out.Name) == b.config.Bucket, err
}
