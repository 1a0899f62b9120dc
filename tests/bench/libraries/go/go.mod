module gregor/bench

go 1.27

require gregor/gregortest v0.0.0

replace gregor/gregortest => ../../../../testkit/go
