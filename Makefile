.PHONY: test test-all lint demo

test: # the quick tests, which also kill real brokers
	go test ./...

test-all: # also the tests of whole systems
	go test -tags slow ./...
	go test -C integration/statuspage -tags slow .
	go test -C examples/postgres -tags slow .

lint:
	@! gofmt -l . | grep .
	go vet -tags slow ./...
	go vet -C integration/statuspage -tags slow .
	go vet -C examples/postgres -tags slow .
	go tool -modfile=tools/go.mod staticcheck -tags slow ./...
	staticcheck=$$(go tool -n -modfile=tools/go.mod staticcheck) && cd integration/statuspage && "$$staticcheck" -tags slow .
	staticcheck=$$(go tool -n -modfile=tools/go.mod staticcheck) && cd examples/postgres && "$$staticcheck" -tags slow .

demo: # a broker crashes without a FIN, and its subscriber reconnects
	go run ./examples/incident
