// Command otelcol runs the OpenTelemetry Collector's OTLP receiver for `make traces`, and appends the spans that it
// accepts to a file. The file is one OTLP TracesData message, because concatenated protobuf messages merge.
//
//	otelcol HTTP_ADDRESS GRPC_ADDRESS FILE
//
// It is a separate module, which keeps the Collector out of Pontoon's dependencies.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: otelcol HTTP_ADDRESS GRPC_ADDRESS FILE")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run receives spans until the process gets SIGINT or SIGTERM.
func run(httpAddr, grpcAddr, path string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	sink, err := consumer.NewTraces(func(_ context.Context, traces ptrace.Traces) error {
		encoded, err := new(ptrace.ProtoMarshaler).MarshalTraces(traces)
		if err == nil {
			_, err = file.Write(encoded)
		}
		return err
	})
	if err != nil {
		return err
	}
	factory := otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	settings := confmap.NewFromStringMap(map[string]any{"protocols::http::endpoint": httpAddr, "protocols::grpc::endpoint": grpcAddr})
	if err := settings.Unmarshal(config); err != nil {
		return fmt.Errorf("configure the receiver: %w", err)
	}
	receiver, err := factory.CreateTraces(ctx, receivertest.NewNopSettings(factory.Type()), config, sink)
	if err != nil {
		return fmt.Errorf("create the receiver: %w", err)
	}
	if err = receiver.Start(ctx, componenttest.NewNopHost()); err == nil {
		fmt.Println("listening")
		<-ctx.Done()
	}
	return errors.Join(err, receiver.Shutdown(context.Background()))
}
