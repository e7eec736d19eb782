package subscriber_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"vigil/broker"
	"vigil/publisher"
	"vigil/subscriber"
)

// A W3C trace context travels in the header of a message, with OpenTelemetry's propagator.
func ExampleCarrier() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Shutdown(ctx)
	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer sub.Close()
	orders, err := sub.Subscribe("orders.new")
	if err != nil {
		log.Fatal(err)
	}
	if err := sub.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()

	// In your program, a Tracer starts the span.
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{0x4b, 15: 0x36}, SpanID: trace.SpanID{7: 0xb7}})
	sending := trace.ContextWithSpanContext(ctx, span)

	out := &publisher.Msg{Subject: "orders.new", Header: publisher.Header{}}
	propagation.TraceContext{}.Inject(sending, publisher.Carrier(out.Header))
	if err := pub.PublishMsg(sending, out); err != nil {
		log.Fatal(err)
	}

	msg := <-orders.Channel()
	receiving := propagation.TraceContext{}.Extract(ctx, subscriber.Carrier(msg.Header))
	parent := trace.SpanContextFromContext(receiving)
	fmt.Println("trace", parent.TraceID(), "span", parent.SpanID())
	// Output: trace 4b000000000000000000000000000036 span 00000000000000b7
}
