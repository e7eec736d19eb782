// Package control is an HTTP API with JSON for package faultproxy. With it, tests in any language can
// inject faults into a broker.
//
// The variable operations lists all operations of the API. It is used to check requests, and to generate
// the OpenAPI file openapi.json:
//
//	go test ./cmd/vigil/internal/control -update
//
// There is no login: every program that can connect to the API can use it. To protect it from web
// pages, requests with an Origin header are refused, and also requests for a host name other than
// localhost.
package control
