module kvorum.dev/tests/tools/x509-chains

go 1.26.0
