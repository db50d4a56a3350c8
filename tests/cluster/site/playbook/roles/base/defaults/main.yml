base_operators: [ops, audit]
