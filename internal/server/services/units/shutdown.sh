[ ! -x {{shell .Program}} ] || exec timeout -s KILL 20 {{shell .Program}} --{{.StepFlag}} save {{shell .RunDir}}
